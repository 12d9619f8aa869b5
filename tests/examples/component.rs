//! Provides one component to the cases of pytest: `component postgres|seaweedfs|kafka|countries`.
//!
//! Prints its environment variables as `NAME=VALUE`, and then `ready`. The component runs until
//! standard input ends.

use std::{env, error::Error, io, process::ExitCode};

use geoclaim_tests::components::datasets;
#[cfg(feature = "servers")]
use geoclaim_tests::components::{Kafka, Postgres, SeaweedFs};

fn variables_of(component: &str) -> Result<Vec<(String, String)>, Box<dyn Error>> {
    let one = |name: &str, value: String| vec![(name.to_owned(), value)];
    Ok(match component {
        "countries" => one(
            "TEST_COUNTRIES",
            datasets::countries()?.display().to_string(),
        ),
        #[cfg(feature = "servers")]
        "kafka" => one("TEST_BROKERS", Kafka::shared()?.bootstrap().to_owned()),
        #[cfg(feature = "servers")]
        "postgres" => {
            let postgres = Postgres::shared()?;
            one("TEST_POSTGRES", postgres.url(&postgres.create_database()?))
        }
        #[cfg(feature = "servers")]
        "seaweedfs" => {
            let store = SeaweedFs::shared()?;
            store.create_bucket("cases")?;
            let bucket = one("TEST_BUCKET", "cases".to_owned());
            [
                bucket,
                one("TEST_STORE", "s3://cases".to_owned()),
                store.env(),
            ]
            .concat()
        }
        _ => return Err("this build has no such component".into()),
    })
}

fn main() -> ExitCode {
    match variables_of(&env::args().nth(1).unwrap_or_default()) {
        Ok(variables) => {
            for (name, value) in variables {
                println!("{name}={value}");
            }
            println!("ready");
            io::stdin().lines().map_while(Result::ok).for_each(drop);
            ExitCode::SUCCESS
        }
        Err(reason) => {
            println!("{reason}");
            ExitCode::FAILURE
        }
    }
}
