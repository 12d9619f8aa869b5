//! `geoclaim inspect`.

mod ledger;
mod verdict;

use std::{borrow::Cow, ops::ControlFlow, process::ExitCode, time::Duration};

use clap::Args;
use geoclaim::{
    Fault,
    envelope::{ClaimCheck, Content, Envelope},
    sink::{DEFAULT_LAYER, SinkUrl},
};
use geoclaim_common::{patch::PatchCheck, store::Bucket, stream::StoredRecord};
use geoclaim_consumer::{dead_letter::HEADER_PREFIX, ledger::LedgerKey, resolve::Resolver};
use geoclaim_shard::plumbing::FeatureVerdict;
use serde::Serialize;
use tokio::sync::mpsc;

use crate::{
    args::{ConnectionArgs, ReportArgs},
    failure::{Failure, status},
    output::{self, escape},
};

/// Validity of the URLs of --urls.
const URL_LASTS: Duration = Duration::from_secs(900);

#[derive(Debug, Args)]
pub(crate) struct InspectArgs {
    /// Fetch and verify each body
    #[arg(long)]
    resolve: bool,
    /// Print a URL for each body, with which anyone can download it for 15 minutes
    #[arg(long)]
    urls: bool,
    /// Print only envelopes of this feature, and end with a verdict: with --sink, whether that copy
    /// has the feature, or why not
    #[arg(long, value_name = "ID", conflicts_with = "event")]
    feature: Option<String>,
    /// Print only envelopes with this event id, and say whether the event was published more than
    /// once
    #[arg(long, value_name = "ID")]
    event: Option<String>,
    /// With --feature or --event, also print the ledger entries of this sink: gpkg:FILE or
    /// postgres://…
    #[arg(long)]
    sink: Option<SinkUrl>,
    /// Layer or table of --sink whose ledger is printed
    #[arg(long, value_name = "NAME", env = "GEOCLAIM_LAYER", default_value = DEFAULT_LAYER)]
    layer: String,
    #[command(flatten)]
    verdict: verdict::VerdictArgs,
    /// Maximum number of envelopes
    #[arg(short = 'n', long, value_name = "N")]
    limit: Option<u64>,
    /// Print each envelope as the JSON of its record
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    report: ReportArgs,
}

#[derive(Debug, Default, Serialize)]
struct InspectOutput {
    envelopes: u64,
    inline: u64,
    stored: u64,
    deleted: u64,
    undecodable: u64,
    verified: u64,
    wrong: u64,
    /// Entries of the ledger, if one was read.
    #[serde(skip_serializing_if = "Option::is_none")]
    ledger: Option<Vec<ledger::RecordedEvent>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    verdict: Option<FeatureVerdict>,
}

impl InspectArgs {
    /// Returns the event or feature that the user looks for.
    fn sought(&self) -> Option<LedgerKey> {
        self.event
            .clone()
            .map(LedgerKey::Event)
            .or_else(|| self.feature.clone().map(LedgerKey::Feature))
    }
}

pub(crate) async fn run(args: InspectArgs) -> Result<ExitCode, Failure> {
    let resolver = if args.resolve {
        Some(args.connection.connect()?.resolver().await?)
    } else {
        None
    };
    let bucket = if args.urls {
        Some(Bucket::open(&args.connection.store()?)?)
    } else {
        None
    };

    let mut records = read(&args)?;
    let mut report = InspectOutput::default();
    while let Some(record) = records.recv().await {
        show(
            &args,
            &record?,
            resolver.as_ref(),
            bucket.as_ref(),
            &mut report,
        )
        .await?;
    }

    if let Some(sought) = args.sought() {
        if let Some(sink) = &args.sink {
            report.ledger = Some(ledger::read(sink, &args.layer, &sought).await?);
        }
        if !args.report.is_json() {
            let is_complete = args.limit.is_none();
            ledger::print(&sought, &report, is_complete);
        }
    }

    if let Some(id) = &args.feature {
        let verdict = verdict::find(&args, id).await;
        if !args.report.is_json() {
            output::line(&output::one_line(&format!(
                "verdict for {id}: {}",
                verdict.message
            )));
        }
        report.verdict = Some(verdict);
    }

    if args.report.is_json() {
        output::json(&report)?;
    }
    Ok(status(report.undecodable + report.wrong > 0))
}

/// Reads the records that the options select.
fn read(args: &InspectArgs) -> Result<mpsc::Receiver<Result<StoredRecord, Fault>>, Failure> {
    let place = args.connection.place()?;
    let sought = args.sought();
    let limit = args.limit.unwrap_or(u64::MAX);
    let mut shown = 0;
    Ok(place.read(args.connection.topic()?, move |record| {
        if shown == limit {
            return ControlFlow::Break(());
        }
        let is_wanted = sought.as_ref().is_none_or(|sought| matches(record, sought));
        shown += u64::from(is_wanted);
        ControlFlow::Continue(is_wanted)
    }))
}

fn matches(record: &StoredRecord, sought: &LedgerKey) -> bool {
    match sought {
        LedgerKey::Feature(id) => record.key.as_deref() == Some(id.as_bytes()),
        LedgerKey::Event(id) => record
            .value
            .as_deref()
            .and_then(|value| Envelope::decode(value).ok())
            .is_some_and(|envelope| envelope.event_id == *id),
    }
}

async fn show(
    args: &InspectArgs,
    record: &StoredRecord,
    resolver: Option<&Resolver>,
    bucket: Option<&Bucket>,
    report: &mut InspectOutput,
) -> Result<(), Failure> {
    report.envelopes += 1;
    let position = format!("{}/{}", record.partition, record.offset);
    let why = output::one_line(&reason(record));

    let Some(value) = record.value.as_deref() else {
        report.deleted += 1;
        let key = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default());
        return output::out(&format!(
            "{position}  tombstone of {}{why}\n",
            output::one_line(&key)
        ));
    };
    let envelope = match Envelope::decode(value) {
        Ok(envelope) => envelope,
        Err(fault) => {
            report.undecodable += 1;
            return output::out(&format!("{position}  {}{why}\n", fault.one_line()));
        }
    };

    let checked = match (&envelope.content, resolver) {
        (Content::Claim(claim), Some(resolver)) => check(*claim, resolver, report).await,
        _ => String::new(),
    };
    let url = match (&envelope.content, bucket) {
        (Content::Claim(claim), Some(bucket)) => {
            format!("\n  {}", bucket.presign(&claim.key(), URL_LASTS).await?)
        }
        _ => String::new(),
    };
    match envelope.content {
        Content::Inline(_) => report.inline += 1,
        Content::Claim(_) => report.stored += 1,
        Content::Deleted => report.deleted += 1,
    }

    if args.json {
        let mut text = Vec::with_capacity(value.len() + 1);
        escape::json(
            &mut text,
            String::from_utf8_lossy(value)
                .replace(['\n', '\r'], " ")
                .as_bytes(),
        );
        return output::out(&format!("{}\n", String::from_utf8_lossy(&text)));
    }
    let described = output::one_line(&described(&envelope, record));
    output::out(&format!("{position}  {described}{checked}{why}{url}\n"))
}

/// Returns why a dead letter was written. The text is empty for another record.
fn reason(record: &StoredRecord) -> String {
    let Some(reason) = dead_letter_header(record, "reason") else {
        return String::new();
    };
    let detail = dead_letter_header(record, "detail").unwrap_or_default();
    format!("  {reason}: {detail}")
}

fn dead_letter_header<'a>(record: &'a StoredRecord, name: &str) -> Option<Cow<'a, str>> {
    let (_, value) = record
        .headers
        .iter()
        .find(|(key, _)| key.strip_prefix(HEADER_PREFIX) == Some(name))?;
    value.as_deref().map(String::from_utf8_lossy)
}

async fn check(claim: ClaimCheck, resolver: &Resolver, report: &mut InspectOutput) -> String {
    match resolver.verify(claim).await {
        Ok(()) => {
            report.verified += 1;
            "  verified".to_owned()
        }
        Err(fault) => {
            report.wrong += 1;
            format!("  {}: {}", fault.kind.reason(), fault.one_line())
        }
    }
}

fn described(envelope: &Envelope, record: &StoredRecord) -> String {
    let time = record
        .timestamp
        .map(|time| time.to_rfc3339())
        .unwrap_or_default();
    let bbox = envelope
        .bbox
        .map_or_else(|| "no bbox".to_owned(), |bbox| bbox.to_string());
    let vertices = envelope.vertex_count.map_or_else(String::new, |count| {
        format!("  {}", output::counted(count, "vertex", "vertices"))
    });
    let suspect = if envelope.suspect { "  suspect" } else { "" };
    let version = envelope
        .version
        .map_or_else(String::new, |version| format!(" v{version}"));

    let content = match &envelope.content {
        Content::Inline(inline) => format!(
            "inline {} of {}",
            inline.member.name(),
            output::bytes(inline.bytes.len() as u64)
        ),
        Content::Deleted => "deleted".to_owned(),
        Content::Claim(claim) => {
            let patch = PatchCheck::of(envelope).map_or_else(String::new, |patch| {
                let length = output::bytes(patch.length);
                format!("  patch of {length} from {}", patch.base_digest)
            });
            format!(
                "stored {} as {}{patch}",
                output::bytes(claim.length),
                claim.digest
            )
        }
    };

    format!(
        "{time}  {}{version}  {bbox}{suspect}{vertices}  {content}  event {}",
        envelope.feature_id, envelope.event_id
    )
}
