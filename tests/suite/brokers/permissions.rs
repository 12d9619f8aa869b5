//! Commands with exactly the rights that `docs/reference/connections.md` lists, at a broker that denies all
//! others.

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use geoclaim::kafka::{KafkaProperties, KafkaSettings};
use geoclaim_common::kafka::delete_records;
use geoclaim_tests::{
    binary::FinishedRun,
    components::{
        Kafka, Listener, ports, require,
        secure_kafka::{AccessRule, grant},
        workspace,
    },
    sample::{feature, fifteen_digits, large, lines, point},
};

use super::{producer, set, write};
use crate::{
    program::monitoring::get,
    support::{
        feature_ids, files_below,
        site::{CONSUME, Site, VERIFY},
    },
};

const USERS: usize = 64;

/// Returns the broker, and its address for users. Its own address has all rights.
fn broker() -> Option<(Kafka, String)> {
    let start = || {
        let port = ports::free(1).unwrap()[0];
        let (name, protocol) = ("USERS", "SASL_PLAINTEXT");
        let users: String = (0..USERS).map(|n| format!(" user_u{n}=\"x\"")).collect();
        let login =
            format!("org.apache.kafka.common.security.plain.PlainLoginModule required{users};");
        let settings = [
            ("listener.name.users.sasl.enabled.mechanisms", "PLAIN"),
            ("listener.name.users.plain.sasl.jaas.config", &login),
            (
                "authorizer.class.name",
                "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            ),
            ("super.users", "User:ANONYMOUS"),
        ];
        let kafka = Kafka::start_with_listeners(
            &[Listener {
                name,
                protocol,
                port,
            }],
            &settings,
        )?;
        Ok((kafka, format!("127.0.0.1:{port}")))
    };
    require("kafka", start())
}

/// Returns the commands and the rights of each row of the table in the docs.
fn table() -> Vec<(String, String)> {
    let page = fs::read_to_string(workspace().join("docs/reference/connections.md")).unwrap();
    let (_, table) = page.split_once("| Command | ACLs in Kafka |").unwrap();
    let rows = table.lines().skip(2).take_while(|row| !row.is_empty());
    let cells = rows.filter_map(|row| row.trim_matches(['|', ' ']).split_once(" | "));
    cells
        .map(|(commands, rights)| (commands.into(), rights.into()))
        .collect()
}

/// Returns the rights of a command as `KIND NAME: OPERATION`.
fn documented(command: &str) -> Vec<String> {
    let is_its_row = |(commands, _): &(String, String)| commands.contains(&format!("`{command}`"));
    let (_, rights) = table().into_iter().find(is_its_row).expect(command);
    let rights = rights.replace('`', "");
    let of_part = |part: &str| match part.split_once(": ") {
        None => documented(part.strip_prefix("as ").unwrap()),
        Some((resource, all)) => all
            .split(", ")
            .map(|it| format!("{resource}: {it}"))
            .collect(),
    };
    rights.split("; ").flat_map(of_part).collect()
}

/// Topics whose names begin with that of the site's topic, and users with rights for them.
struct Tenant {
    site: Site,
    broker: Arc<(Kafka, String)>,
}

impl Tenant {
    /// `before` is put before the address of the broker.
    fn new(topic: &str, before: &str) -> Option<Self> {
        let broker = Arc::new(broker()?);
        let (kafka, address) = &*broker;
        let mut site = Site::kafka(topic)?;
        set(&mut site, "GEOCLAIM_BROKERS", &format!("{before}{address}"));
        let tenant = Self {
            site,
            broker: Arc::clone(&broker),
        };
        let source = tenant.named("SOURCE");
        kafka.create_topic(&source, 1, &[]).unwrap();
        write(&producer(kafka, &[]), &source, [point("sourced", 1.0, 1.0)]);
        let limit = [("max.message.bytes", "10000000")];
        kafka.create_topic(&tenant.named("OUT"), 1, &limit).unwrap();
        Some(tenant)
    }

    fn kafka(&self) -> &Kafka {
        &self.broker.0
    }

    /// Replaces the names in capitals.
    fn named(&self, text: &str) -> String {
        let text = text
            .replace("SOURCE", "TOPIC.source")
            .replace("OUT", "TOPIC.out");
        text.replace("GROUP", "TOPIC")
            .replace("TOPIC", self.site.data.topic_name())
    }

    /// Becomes a new user with the rights of a row of the table, except for `lacking`.
    fn be(&mut self, command: &str, lacking: &str) -> &Self {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        let user = format!("u{}", NEXT.fetch_add(1, Ordering::Relaxed));
        let mut rights = documented(command);
        assert!(lacking.is_empty() || rights.iter().any(|right| right == lacking));
        rights.retain(|right| right != lacking);
        let rule = |right: &String| {
            let (resource, operation) = right.split_once(": ").unwrap();
            let (kind, name) = resource.rsplit_once(' ').unwrap();
            AccessRule {
                kind: kind.replace(' ', "_").to_uppercase(),
                name: self.named(name),
                operation: operation.replace("Configs", "_Configs").to_uppercase(),
            }
        };
        let rules: Vec<_> = rights.iter().map(rule).collect();
        grant(self.kafka(), &user, &rules).unwrap();
        let properties = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username={user}\nsasl.password=x"
        );
        set(&mut self.site, "GEOCLAIM_KAFKA_PROPERTIES", &properties);
        self
    }

    /// Returns the settings with which the program connects.
    fn settings(&self) -> KafkaSettings {
        let last = |name| &self.site.env.iter().rfind(|(of, _)| of == name).unwrap().1;
        let mut settings = KafkaSettings::new(last("GEOCLAIM_BROKERS"));
        settings.properties = KafkaProperties::parse(last("GEOCLAIM_KAFKA_PROPERTIES")).unwrap();
        settings
    }

    /// Runs a command, and checks that it misses no right.
    #[track_caller]
    fn passes(&self, code: i32, line: &str, input: &str) -> FinishedRun {
        let run = self.site.run(code, &self.named(line), input);
        assert!(!run.stderr.contains("grant "), "{line}: {}", run.stderr);
        run
    }
}

const TO_TOPIC: &str =
    "consume -e --aoi=-180,-90,180,90 --sink kafka:OUT --emit feature --report json";

/// Runs each command of the table with its rights.
fn run_every_command(topic: &str, before: &str) {
    let Some(mut tenant) = Tenant::new(topic, before) else {
        return;
    };
    let mut rows = table();
    let mut row = |command: &'static str| {
        rows.retain(|(commands, _)| !commands.contains(&format!("`{command}`")));
        command
    };
    let features = [large("a"), point("b", 1.0, 1.0), point("c", 1.0, 1.0)];
    let user = tenant.be(row("publish --create-topic"), "");
    user.passes(
        0,
        "publish - --create-topic --partitions 2",
        &lines(&features),
    );
    let user = tenant.be(row("publish"), "");
    let whole = "publish - --delete-missing --writer changes";
    user.passes(0, whole, &lines(&features[..2]));
    let user = tenant.be(row("publish --from SOURCE"), "");
    user.passes(0, "publish --from SOURCE -e", "");

    // Without its body, a feature becomes a dead letter.
    let body = files_below(&tenant.site.path("bodies/geom")).remove(0);
    let bytes = fs::read(&body).unwrap();
    fs::remove_file(&body).unwrap();
    let consume = "consume --aoi=-180,-90,180,90 --sink c.gpkg";
    let user = tenant.be(row("consume"), "");
    user.passes(1, &format!("{consume} -e --fresh-window 0s"), "");
    fs::write(&body, bytes).unwrap();
    let redriven = tenant
        .be(row("redrive"), "")
        .passes(0, "redrive --send --report json", "");
    assert_eq!(redriven.report()["sent"], 1, "{}", redriven.stdout);
    let user = tenant.be(row("verify"), "");
    user.passes(0, &format!("{consume} -e"), "");
    user.passes(0, &VERIFY.replace("0,0,10,2", "-180,-90,180,90"), "");
    assert_eq!(
        feature_ids(&tenant.site.path("c.gpkg")),
        ["a", "b", "sourced"]
    );
    let user = tenant.be(row("consume --from-start"), "");
    user.passes(0, &format!("{consume} --from-start"), "");
    let user = tenant.be(row("consume --without-group"), "");
    let line = "consume -e --aoi=0,0,2,2 --sink stdout: --without-group";
    assert!(user.passes(0, line, "").stdout.contains("sourced"));
    let user = tenant.be(row("consume --ledger-retention"), "");
    user.passes(0, &format!("{consume} -e --ledger-retention 400d"), "");

    let user = tenant.be(row("inspect"), "");
    assert!(user.passes(0, "inspect", "").stdout.contains("sourced"));
    user.passes(0, "snapshot", "");
    let port = ports::free(1).unwrap()[0].to_string();
    let user = tenant.be(row("watch"), "");
    let mut watch = user.site.start(&format!(
        "watch -vv --aoi=0,0,2,2 --group {topic} --listen {port}"
    ));
    let has_events = || get(&port, "/history").is_some_and(|events| events.contains("sourced"));
    watch.wait_until("it shows the events", has_events);
    assert!(
        ["/record/0/0", "/record/1/0"]
            .iter()
            .any(|path| get(&port, path).is_some())
    );
    watch.signal("TERM");
    let log = watch.wait().stderr;
    assert!(!log.contains("grant "), "{log}");

    let user = tenant.be(row("sweep"), "");
    user.passes(0, "audit", "");
    user.passes(0, "sweep --delete --keep-events 0s", "");
    // A sweep deletes records only long after its first run. It then calls this function.
    let trim = |user: &Tenant| delete_records(&user.settings(), topic, &[(0, 0)].into());
    trim(user).unwrap();
    let denied = trim(tenant.be("sweep", "topic TOPIC: Delete")).unwrap_err();
    assert!(denied.to_string().contains("grant Delete"), "{denied}");

    // The second run reads its ledger from the output topic.
    for n in 0..2 {
        tenant
            .be("publish", "")
            .passes(0, "publish -", &point(&format!("n{n}"), 1.0, 1.0));
        let run = tenant
            .be(row("consume --sink kafka:OUT"), "")
            .passes(0, TO_TOPIC, "");
        assert_ne!(run.report()["applied"], 0, "{}", run.stdout);
    }
    let mut tenant = Tenant::new(&format!("{topic}-load"), before).unwrap();
    let load =
        "load --topic TOPIC --group GROUP --duration 1s --rate 20 --large 0 --dirty 0 --check";
    tenant.be(row("load"), "").passes(0, load, "");
    assert_eq!(rows, [], "these rows are not tested");
}

#[test]
fn every_command_passes_with_exactly_the_documented_rights() {
    run_every_command("documented", "");
}

#[test]
fn every_command_passes_with_these_rights_and_a_dead_broker_in_its_list() {
    let dead = ports::free(1).unwrap()[0];
    run_every_command("dead", &format!("127.0.0.1:{dead},"));
}

#[test]
fn a_missing_right_is_named_with_the_words_of_the_broker() {
    let Some(mut tenant) = Tenant::new("lacking", "") else {
        return;
    };
    tenant.kafka().create_topic("lacking", 1, &[]).unwrap();
    let input = point("a", 1.0, 1.0);
    tenant.be("publish", "").passes(0, "publish -", &input);
    let (from, from_row) = ("publish --from SOURCE -e", "publish --from SOURCE");
    let output_row = "consume --sink kafka:OUT";
    for (row, line, lacking) in [
        ("publish", "publish -", "topic TOPIC: Write"),
        ("publish", "inspect", "topic TOPIC: Read"),
        ("consume", CONSUME, "topic TOPIC.dead-letters: Create"),
        ("consume", CONSUME, "group GROUP: Read"),
        (
            from_row,
            from,
            "transactional id geoclaim-publish.TOPIC:SOURCE: Write",
        ),
        (from_row, from, "group geoclaim-publish.TOPIC: Read"),
        (from_row, from, "topic TOPIC: Write"),
        (output_row, TO_TOPIC, "topic OUT: Write"),
    ] {
        let line = tenant.named(line);
        let run = tenant.be(row, lacking).site.run(2, &line, &input);
        let (resource, operation) = lacking.split_once(": ").unwrap();
        let advice = tenant.named(&format!("grant {operation} for the {resource}"));
        let has_words = run.stderr.to_lowercase().contains("authorization failed");
        assert!(
            has_words && run.stderr.contains(&advice),
            "{lacking}: {}",
            run.stderr
        );
    }
}

#[test]
fn a_feature_is_not_rejected_because_the_limit_of_the_output_is_unknown() {
    let Some(mut tenant) = Tenant::new("guessed", "") else {
        return;
    };
    let input = feature("large", &fifteen_digits(70_000));
    assert!(input.len() > 2_000_000);
    let user = tenant.be("publish --create-topic", "");
    user.passes(0, "publish - --create-topic --partitions 1", &input);
    let (row, line) = ("consume --sink kafka:OUT", tenant.named(TO_TOPIC));
    let stopped = tenant
        .be(row, "topic OUT: DescribeConfigs")
        .site
        .run(2, &line, "");
    let error = stopped.errors().pop().unwrap();
    assert!(
        error.contains("grant DescribeConfigs for the topic guessed.out"),
        "{error}"
    );
    assert_eq!(
        tenant.be(row, "").passes(0, TO_TOPIC, "").report()["applied"],
        1
    );
}
