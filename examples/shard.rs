//! Keeps the zones of one region in the table `risks`. Usage: shard GROUP AREAS_FILE

use std::{env, error::Error, sync::Arc, time::Duration};

use geoclaim_shard::{Connection, Fault, FaultKind, FeatureChange, RegionEvent};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Mutex;
use tokio_postgres::{Client, Config, NoTls, error::SqlState};

const UPSERT: &str = "INSERT INTO risks VALUES ($1::text, $2::int, ST_GeomFromWKB($3, 4326))
    ON CONFLICT (id) DO UPDATE SET risk = excluded.risk, geom = excluded.geom";
const DELETE: &str = "DELETE FROM risks WHERE id = $1::text";

#[derive(serde::Deserialize)]
struct Zone {
    risk: i32,
}

/// Returns `None` if the zone was deleted, or has left the areas.
fn risk_of(event: &RegionEvent) -> Result<Option<i32>, Fault> {
    match event.feature.change {
        FeatureChange::Upsert => Ok(Some(event.feature.properties_as::<Zone>()?.risk)),
        FeatureChange::Left | FeatureChange::Deleted => Ok(None),
    }
}

fn kind_of(state: Option<&SqlState>) -> FaultKind {
    match state.and_then(|state| state.code().get(..2)) {
        Some("22" | "23" | "54" | "XX") => FaultKind::Rejected, // a value, constraint or geometry
        Some("28" | "3D" | "42") => FaultKind::Configuration,   // a login, table or right
        _ => FaultKind::Unavailable,
    }
}

fn fault_of(error: tokio_postgres::Error) -> Fault {
    let cause = error.source().unwrap_or(&error);
    Fault::new(kind_of(error.code()), format!("cannot write: {cause}"))
}

struct Table {
    config: Config,
    client: Option<Client>,
}

impl Table {
    async fn apply(&mut self, event: RegionEvent) -> Result<(), Fault> {
        let risk = risk_of(&event)?;
        let client = match &self.client {
            Some(client) if !client.is_closed() => client,
            _ => {
                let (client, connection) = self.config.connect(NoTls).await.map_err(fault_of)?;
                tokio::spawn(connection);
                self.client.insert(client)
            }
        };

        let id = event.feature.id;
        let wkb = event.feature.wkb.as_deref();
        let written = match risk {
            Some(risk) => client.execute(UPSERT, &[&id, &risk, &wkb]).await,
            None => client.execute(DELETE, &[&id]).await,
        };
        written.map(drop).map_err(fault_of)
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // Without a subscriber, no retry and no dead letter is printed.
    let log = tracing_subscriber::fmt().with_env_filter("warn");
    log.with_writer(std::io::stderr).init();
    let mut sigterm = signal(SignalKind::terminate())?;
    let arguments = env::args().nth(1).zip(env::args().nth(2));
    let (group, areas) = arguments.ok_or("usage: shard GROUP AREAS_FILE")?;

    // Without these limits, a lock or a silent network would hold a call for hours.
    let mut config: Config = env::var("DATABASE_URL")?.parse()?;
    let limit = Duration::from_secs(30);
    config
        .connect_timeout(limit)
        .options("-c statement_timeout=20s");
    config.keepalives_idle(limit).tcp_user_timeout(limit);

    let table = Arc::new(Mutex::new(Table {
        config,
        client: None,
    }));
    let handler = async move |event: RegionEvent| table.lock().await.apply(event).await;
    let job = Connection::from_env()?.consume_with(handler).group(group);
    let job = job.areas_file(areas)?.from_state().open().await?;

    let status = job.status();
    let running = tokio::spawn(job.run_until(async move { _ = sigterm.recv().await }));
    match status.caught_up().await {
        Ok(()) => println!("caught up"),
        Err(fault) => eprintln!("{fault}"), // the job goes on, unless it has failed
    }
    Ok(running.await??.check()?) // fails if a change is still missing
}

#[cfg(test)]
mod tests {
    use geoclaim_shard::{NewFeature, geo_types::Point};
    use serde_json::json;

    use super::*;

    #[test]
    fn an_upsert_has_its_risk() -> Result<(), Fault> {
        let zone = NewFeature::new("rhine", &Point::new(7.6, 47.6), json!({"risk": 3}))?;
        assert_eq!(risk_of(&RegionEvent::upsert(zone)?)?, Some(3));
        Ok(())
    }

    #[test]
    fn a_deletion_has_no_risk() -> Result<(), Fault> {
        assert_eq!(risk_of(&RegionEvent::deletion("rhine"))?, None);
        Ok(())
    }

    #[test]
    fn a_violated_constraint_is_rejected() {
        let state = SqlState::CHECK_VIOLATION;
        assert_eq!(kind_of(Some(&state)), FaultKind::Rejected);
    }
}
