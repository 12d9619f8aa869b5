//! The order in which a publisher sends events.

/// Order in which a publisher sends its events. In each, the changes of one feature keep their order,
/// and a body is in the store before its envelope is sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[non_exhaustive]
pub enum EventOrder {
    /// The order of the input. Each event waits until all bodies before it are in the store.
    #[default]
    Input,
    /// An event waits only for the earlier events of its own feature.
    Feature,
}
