//! Examples at the end of each help text.

pub(super) const DEMO: &str = "Examples:
  geoclaim demo
  geoclaim demo countries.geojson --aoi=5,45,11,48";

pub(super) const PUSH: &str = "Examples:
  geoclaim push countries.geojson store/releases/countries/ -m March
  geoclaim push town.gpkg --all-tables --describe --store store --dataset town
  geoclaim push https://example.org/trees.zip --store store --dataset trees
  geoclaim push postgres://me@db/gis --tables roads --store store --dataset gis";

pub(super) const PULL: &str = "Examples:
  geoclaim pull https://example.org/releases/trees/ alps.gpkg --aoi=5,45,11,48
  geoclaim pull alps.gpkg
  geoclaim pull alps.gpkg --store store --dataset countries --release 2026-03-01
  geoclaim pull postgres://me@db/gis --store https://example.org --dataset town";

pub(super) const STATUS: &str = "Examples:
  geoclaim status --brokers kafka:9092 --store s3://geo --topic zones
  geoclaim status https://example.org/releases/trees/
  geoclaim status alps.gpkg
  geoclaim status --store store --dataset countries
  geoclaim status --local data";

pub(super) const DIFF: &str = "Examples:
  geoclaim diff https://example.org/releases/trees/ --output changes.html
  geoclaim diff alps.gpkg --all > changes.txt
  geoclaim diff store/releases/trees --output changes.csv
  geoclaim diff 2026-03-01 2026-03-31 --store store --dataset countries
  geoclaim diff store/releases/trees --since 7 -o new.parquet --report json
  geoclaim diff 3 7 --local data --aoi=5,45,11,48 --output changes.geojson";

pub(super) const LOG: &str = "Examples:
  geoclaim log https://example.org/releases/trees/ 1742
  geoclaim log store/releases/town 17 --tables roads --columns surface
  geoclaim log ISL --store store --dataset countries --report json";

pub(super) const ROLLBACK: &str = "Examples:
  geoclaim rollback store/releases/countries/ 6
  geoclaim rollback 2026-03-01 --store store --dataset countries";

pub(super) const PUBLISH: &str = "Examples:
  geoclaim publish countries.geojson --local data --delete-missing
  geoclaim publish towns.gpkg --id-property name --topic towns --create-topic
  geoclaim publish 's3://releases/2026-12/*.parquet' --bbox=5,45,11,48
  geoclaim publish postgres://db/gis --input-layer zones --delete-missing \\
    --follow
  geoclaim publish --from places.changes --topic features
  geoclaim publish --listen 8080 --local data";

pub(super) const CONSUME: &str = "Examples:
  geoclaim consume --local data --aoi=5,45,11,48 --sink alps.gpkg --until-end
  geoclaim consume --aoi areas.geojson --sink postgres://me@localhost/gis
  geoclaim consume --aoi regions.geojson --sink 'kafka:region.{area}'
  geoclaim consume --aoi areas.geojson --sink kafka:alps --from-start";

pub(super) const VERIFY: &str = "Examples:
  geoclaim verify --sink pulled.gpkg
  geoclaim verify store/releases/trees/
  geoclaim verify --local data --aoi=5,45,11,48 --sink alps.gpkg
  geoclaim verify https://example.org/releases/trees/ pulled.gpkg
  geoclaim verify --group alps --aoi alps.geojson --sink postgres://me@db/gis \\
    --repair
  geoclaim verify --group west --aoi west.wkt --rows postgres://me@db/service \\
    --sql 'SELECT id, risk, geom FROM parcels'";

pub(super) const EXPORT: &str = "Examples:
  geoclaim export --local data --aoi=5,45,11,48 alps.parquet
  geoclaim export https://example.org/releases/trees/ trees.gpkg
  geoclaim export --aoi areas.geojson --clip alps.geojson
  geoclaim export --store s3://bucket/prefix --aoi=5,45,11,48 alps.parquet";

pub(super) const OWNERS: &str = "Examples:
  geoclaim owners --sink alps.gpkg
  geoclaim owners --sink postgres://me@db/gis --layer roads --remove test";

pub(super) const WRITER: &str = "Examples:
  geoclaim writer --topic zones --confirm-deletions
  geoclaim writer --topic zones --hand-over public.flood_zones";

pub(super) const SNAPSHOT: &str = "Examples:
  geoclaim snapshot
  geoclaim snapshot --local data";

pub(super) const EXTENT: &str = "Examples:
  geoclaim extent countries.geojson";

pub(super) const SCHEMA: &str = "Examples:
  geoclaim schema countries.geojson";

pub(super) const PLAN: &str = "Examples:
  geoclaim plan countries.geojson --aoi=5,45,11,48
  geoclaim plan countries.geojson --aoi areas.geojson -v";

pub(super) const WATCH: &str = "Examples:
  geoclaim watch --local data --aoi=5,45,11,48
  geoclaim watch --aoi areas.geojson --group alps
  geoclaim watch --aoi areas.geojson --listen 0.0.0.0:8765";

pub(super) const INSPECT: &str = "Examples:
  geoclaim inspect --local data --limit 5
  geoclaim inspect --feature zurich --json
  geoclaim inspect --resolve
  geoclaim inspect --feature zurich --sink gpkg:alps.gpkg --aoi=5,43,11,48";

pub(super) const REDRIVE: &str = "Examples:
  geoclaim redrive
  geoclaim redrive --reason body_missing --since 2h --send";

pub(super) const SWEEP: &str = "Examples:
  geoclaim sweep
  geoclaim sweep --store store --delete";

pub(super) const ERASE: &str = "Examples:
  geoclaim erase
  geoclaim erase --local data --delete";

pub(super) const JANITOR: &str = "Examples:
  geoclaim janitor --store s3://bucket/prefix --delete";

pub(super) const AUDIT: &str = "Examples:
  geoclaim audit
  geoclaim audit --all --repair";

pub(super) const LOAD_TEST: &str = "Examples:
  geoclaim load --rate 200 --duration 1m --check
  geoclaim load --regions 16 --router --check
  geoclaim load --consumers 0 --group my-shard --aoi=5,45,11,48
  geoclaim load --rate max --sink postgres://me@localhost/gis --plot load.svg";

pub(super) const URL: &str = "Examples:
  geoclaim url --store s3://bucket/prefix --expires 1h \\
    5f70bf18a086007016e948b04aed3b82103a36bea41755b6cddfaf10ace3c6ef";

pub(super) const CONFIG: &str = "Examples:
  geoclaim config check
  geoclaim config check europe.toml";

pub(super) const COMPLETIONS: &str = "Examples:
  geoclaim completions bash > /etc/bash_completion.d/geoclaim";

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use crate::Cli;

    #[test]
    fn every_command_has_examples_and_each_of_them_is_valid() {
        for command in Cli::command()
            .get_subcommands()
            .filter(|command| !command.is_hide_set())
        {
            let help = command.get_after_help().unwrap_or_default().to_string();
            assert!(help.lines().all(|line| line.len() <= 80), "{help}");

            let help = help.replace("\\\n", "");
            let examples: Vec<&str> = help
                .lines()
                .filter_map(|line| Some(&line[line.find("geoclaim ")?..]))
                .collect();
            assert!(!examples.is_empty(), "{}", command.get_name());

            for example in examples {
                let command_line = example.split(" > ").next().unwrap_or_default();
                // Each second part is in quotes, and so one word.
                let parts = command_line
                    .split('\'')
                    .zip([false, true].into_iter().cycle());
                let words: Vec<_> = parts
                    .flat_map(|(part, is_quoted)| part.split(move |sign| sign == ' ' && !is_quoted))
                    .filter(|word| !word.is_empty())
                    .map(std::ffi::OsString::from)
                    .collect();
                let rewritten = crate::args::address::with_options(&crate::program(), &words);
                let parsed =
                    Cli::command().try_get_matches_from(rewritten.unwrap().unwrap_or(words));
                assert!(parsed.is_ok(), "{example}: {}", parsed.unwrap_err());
            }
        }
    }
}
