//! Format of the records that a Kafka sink writes. Options can name it without the feature `kafka`.

/// Format of the output records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[non_exhaustive]
pub enum Emit {
    /// Envelope with an additional field `areas`: the ids of the areas that the feature intersects.
    /// A clipped feature is inline and has `clipped_to`. If it is too large for the topic, the
    /// envelope has the claim check of the whole feature instead.
    #[default]
    Envelope,
    /// GeoJSON feature. The header `geoclaim.areas` contains the ids of the areas.
    Feature,
}
