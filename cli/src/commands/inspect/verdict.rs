//! Options of the verdict about a feature.

use clap::Args;
use geoclaim_shard::plumbing::{FeatureQuestion, FeatureVerdict};

use super::InspectArgs;
use crate::{
    args::{DeadLetterArgs, areas::FilterArgs},
    failure::Failure,
};

#[derive(Debug, Args)]
#[group(skip)]
pub(super) struct VerdictArgs {
    /// Areas of the consumer. With them and its --where, the verdict says whether the
    /// areas or the filter leave a feature out
    #[arg(
        long,
        value_name = "BBOX|FILE",
        visible_alias = "bbox",
        allow_hyphen_values = true
    )]
    aoi: Option<String>,
    #[command(flatten)]
    filters: FilterArgs,
    /// Consumer whose copy is meant, if the layer has several. Its name is usually its group.
    /// Without --sink, the group of a handler
    #[arg(long, value_name = "NAME", visible_alias = "group")]
    consumer: Option<String>,
    #[command(flatten)]
    dead_letters: DeadLetterArgs,
}

/// Finds the verdict. Missing evidence is no failure, because the envelopes need neither a store
/// nor the right to read other topics.
pub(super) async fn find(args: &InspectArgs, id: &str) -> FeatureVerdict {
    ask(args, id)
        .await
        .unwrap_or_else(|failure| FeatureVerdict::unknown(&failure.message))
}

async fn ask(args: &InspectArgs, id: &str) -> Result<FeatureVerdict, Failure> {
    let options = &args.verdict;
    let question = FeatureQuestion {
        feature_id: id.to_owned(),
        sink: args.sink.clone(),
        layer: args.layer.clone(),
        consumer: options.consumer.clone(),
        areas: options
            .aoi
            .as_deref()
            .map(|aoi| options.filters.areas(aoi))
            .transpose()?,
        filter: options.filters.of_stream()?,
    };

    let connection = options.dead_letters.apply(args.connection.connect()?);
    Ok(connection.verdict(question).await?)
}
