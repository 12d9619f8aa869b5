//! Bookmarks: how far a sink has the records of a topic.

/// Records of one partition whose effects a sink has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Bookmark {
    /// The partition.
    pub partition: i32,
    /// First record that the sink has read. Of earlier ones, it has at most the state.
    pub first: i64,
    /// Offset of the next record to read.
    pub next: i64,
    /// Digest of the areas and the clipping with which the records were read.
    pub areas: i64,
}

impl Bookmark {
    /// Creates a bookmark from its fields, in their order.
    pub fn new(partition: i32, first: i64, next: i64, areas: i64) -> Self {
        Self {
            partition,
            first,
            next,
            areas,
        }
    }
}

/// Change of a bookmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BookmarkMove {
    /// The new bookmark. A stored one keeps its `first` if that is lower. It also keeps a higher
    /// `next` if the move goes forward from above 0, because a former owner can be late.
    pub to: Bookmark,
    /// Offset up to which the sink must have the records already, with the same areas. With 0, the
    /// sink need not have a bookmark.
    pub from: i64,
}

impl BookmarkMove {
    /// Creates the change.
    pub fn new(to: Bookmark, from: i64) -> Self {
        Self { to, from }
    }
}
