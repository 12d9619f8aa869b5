//! Runs the services of `docker-compose.yml` as processes. Only addresses, paths, the names of groups
//! and the duration of the load test change.

use std::{
    cell::RefCell,
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use geoclaim_tests::{
    binary::{self, FinishedRun, RunningProcess},
    components::{Postgres, Unavailable, cache, ports, require, workspace},
};
use serde_json::Value;

use crate::support::Components;

fn read(name: &str) -> String {
    fs::read_to_string(workspace().join(name)).unwrap()
}

fn texts(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array()
        .into_iter()
        .flatten()
        .map(|item| item.as_str().unwrap())
}

/// Replaces `${NAME:?ERROR}`, `${NAME:-DEFAULT}` and `$$` as Compose does.
fn interpolate(text: &str, settings: &str) -> String {
    let replace = |part: &str| {
        let mut pieces = part.split("${");
        let mut result = pieces.next().unwrap().to_owned();
        for piece in pieces {
            let (variable, rest) = piece.split_once('}').unwrap();
            let (name, fallback) = variable.split_once(':').unwrap();
            let value = settings
                .lines()
                .find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
            result += value.or(fallback.strip_prefix('-')).expect(name);
            result += rest;
        }
        result
    };
    Vec::from_iter(text.split("$$").map(replace)).join("$")
}

/// The Compose file, with local servers in the place of its own.
pub(super) struct ComposeDeployment {
    services: Value,
    real: Components,
    postgres: &'static Postgres,
    database: String,
    nginx: PathBuf,
    web_address: String,
    listener_address: String,
    volumes: tempfile::TempDir,
    started: RefCell<BTreeSet<String>>,
}

impl ComposeDeployment {
    pub(super) fn new() -> Option<Self> {
        let python = require("python", cache::python())?;
        let postgres = require("postgres", Postgres::shared())?;
        let folders = std::env::var("PATH").unwrap() + ":/usr/sbin";
        let nginx = std::env::split_paths(&folders)
            .map(|it| it.join("nginx"))
            .find(|it| it.exists());
        let missing = Unavailable("nginx is missing; run tests/setup".into());
        let parsed = Command::new(python)
            .args(["-c", "import json, sys, yaml; print(json.dumps(yaml.safe_load(sys.argv[1])['services']))"])
            .arg(interpolate(&read("docker-compose.yml"), &read(".env")))
            .output()
            .unwrap();
        assert!(parsed.status.success(), "{parsed:?}");
        let ports = ports::free(2).unwrap();
        Some(Self {
            services: serde_json::from_slice(&parsed.stdout).unwrap(),
            real: Components::get()?,
            postgres,
            database: postgres.create_database().unwrap(),
            nginx: require("nginx", nginx.ok_or(missing))?,
            web_address: format!("127.0.0.1:{}", ports[0]),
            listener_address: format!("127.0.0.1:{}", ports[1]),
            volumes: tempfile::tempdir().unwrap(),
            started: RefCell::default(),
        })
    }

    /// Returns the local address or path for one of a service or of the host. Other values stay.
    fn localise(&self, service: &str, value: &str) -> String {
        for mount in texts(&self.services[service]["volumes"]) {
            let parts = Vec::from_iter(mount.split(':'));
            if value == parts[1] || value.contains(&format!("{}/", parts[1])) {
                return value.replacen(parts[1], self.volume(parts[0]).to_str().unwrap(), 1);
            }
        }
        match value {
            "redpanda:9092" | "localhost:19092" => self.real.kafka.bootstrap().into(),
            "http://seaweedfs:8333" | "http://localhost:8333" => self.real.store.endpoint(),
            "postgres://geoclaim@postgis/geoclaim" => self.postgres.url(&self.database),
            "http://web" => format!("http://{}", self.web_address),
            // Other tests use these groups at the same broker.
            "europe" | "americas" | "chile" | "west" => format!("compose-{value}"),
            "0.0.0.0:9464" => "127.0.0.1:0".into(),
            "0.0.0.0:8090" => self.listener_address.clone(),
            "30s" if service == "load" => "1s".into(),
            _ => {
                let is_name = value.starts_with("s3://") || value.starts_with("kafka:region.");
                let is_place = value.contains([':', '/']) && !is_name;
                assert!(!is_place, "{service}: nothing local stands for {value}");
                value.into()
            }
        }
    }

    /// Returns the folder of a named volume, or of a mounted folder of the repository.
    pub(super) fn volume(&self, name: &str) -> PathBuf {
        if name.starts_with('.') {
            return workspace().join(name);
        }
        let folder = self.volumes.path().join(name);
        fs::create_dir_all(&folder).unwrap();
        folder
    }

    pub(super) fn query(&self, sql: &str) -> String {
        self.postgres.query(&self.database, sql).unwrap()
    }

    fn environment(&self, service: &str) -> Vec<(String, String)> {
        let variables = self.services[service]["environment"]
            .as_object()
            .into_iter()
            .flatten();
        variables
            .map(|(name, value)| {
                (
                    name.clone(),
                    self.localise(service, value.as_str().unwrap()),
                )
            })
            .collect()
    }

    /// Starts the shell of a service with its script, after the definitions in `functions`.
    pub(super) fn start_script(&self, service: &str, functions: &str) -> RunningProcess {
        self.started.borrow_mut().insert(service.into());
        let entrypoint = texts(&self.services[service]["entrypoint"]);
        let mut words = Vec::from_iter(entrypoint.skip_while(|word| !word.starts_with("/bin/")));
        let script = self.services[service]["command"][0].as_str().unwrap();
        let script = format!("{functions}\n{script}");
        words.push(&script);
        let mut env = self.environment(service);
        env.push((
            "PATH".into(),
            binary::path().parent().unwrap().display().to_string(),
        ));
        binary::start_program(Path::new(words[0]), &words[1..], &env, None)
    }

    /// Runs the health check of a service once.
    pub(super) fn is_healthy(&self, service: &str) -> bool {
        let check = Vec::from_iter(texts(&self.services[service]["healthcheck"]["test"]));
        assert_eq!(check[0], "CMD-SHELL");
        let folders = format!(
            "{}:/usr/bin:/bin",
            binary::path().parent().unwrap().display()
        );
        let mut env = self.environment(service);
        env.push(("PATH".into(), folders));
        let mut shell = binary::start_program(Path::new("/bin/sh"), &["-c", check[1]], &env, None);
        shell.wait().code() == 0
    }

    /// Creates the bucket, and the topics with the settings that the service `init` passes to `rpk`.
    pub(super) fn initialise(&self) {
        let bucket = &self.services["init-bucket"]["environment"]["BUCKET"];
        self.real
            .store
            .create_bucket(bucket.as_str().unwrap())
            .unwrap();
        let calls = self.start_script("init", r#"rpk() { echo "$@"; }"#).wait();
        assert_eq!(calls.code(), 0, "{}", calls.stderr);
        let mut partitions = 0;
        for call in calls.stdout.lines() {
            let words = Vec::from_iter(call.split(' '));
            let values = |option| {
                words
                    .windows(2)
                    .filter(move |pair| pair[0] == option)
                    .map(|pair| pair[1])
            };
            if let Some(count) = values("--partitions").next() {
                partitions = count.parse().unwrap();
            }
            if let Some(topic) = values("alter-config").next() {
                let settings = Vec::from_iter(values("--set").filter_map(|it| it.split_once('=')));
                self.real
                    .kafka
                    .create_topic(topic, partitions, &settings)
                    .unwrap();
            }
        }
    }

    /// Runs the file of the service `init-tables`.
    pub(super) fn create_tables(&self) {
        let mut words = texts(&self.services["init-tables"]["command"]);
        let file = words.find_map(|word| word.strip_prefix("--file=")).unwrap();
        self.query(&fs::read_to_string(self.localise("init-tables", file)).unwrap());
    }

    /// Starts the program with the command of a service.
    pub(super) fn start(&self, service: &str) -> RunningProcess {
        self.started.borrow_mut().insert(service.into());
        self.start_with_options_of(
            service,
            self.services[service]["command"][0].as_str().unwrap(),
        )
    }

    /// Starts a command with the options and variables of a service.
    pub(super) fn start_with_options_of(&self, service: &str, command: &str) -> RunningProcess {
        let options = texts(&self.services[service]["command"]).skip(1);
        let options = Vec::from_iter(options.map(|word| self.localise(service, word)));
        let mut args = vec![command];
        args.extend(options.iter().map(String::as_str));
        self.start_with_variables_of(service, &args)
    }

    /// Starts the program with the variables of a service.
    pub(super) fn start_with_variables_of(&self, service: &str, args: &[&str]) -> RunningProcess {
        binary::start(args, &self.environment(service), None)
    }

    /// Starts nginx with the configuration of the service `web`.
    pub(super) fn start_web(&self) -> RunningProcess {
        let server = self.localise("web", &read("deploy/nginx/geoclaim.conf"));
        let (before, after) = server.split_once("listen 80;").unwrap();
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|it| format!("{it}_temp_path temp;"));
        let configuration = format!(
            "daemon off; master_process off; pid nginx.pid; events {{}} http {{ access_log off; {} {before} listen {}; {after} }}",
            temporary.concat(),
            self.web_address
        );
        let folder = self.volume("nginx");
        fs::write(folder.join("nginx.conf"), configuration).unwrap();
        let args = [
            "-p",
            folder.to_str().unwrap(),
            "-c",
            "nginx.conf",
            "-e",
            "stderr",
        ];
        let web = binary::start_program(&self.nginx, &args, &[], None);
        web.wait_until("nginx listens", || folder.join("nginx.pid").exists());
        web
    }

    /// Runs the program with the variables that the guide exports on the host, and checks its exit code.
    #[track_caller]
    pub(super) fn run_on_host(&self, code: i32, line: &str) -> FinishedRun {
        let guide = read("docs/guides/deployment.md");
        let section = guide
            .split("\n## ")
            .find(|it| it.starts_with("Docker Compose"))
            .unwrap();
        let exports = section
            .lines()
            .filter_map(|line| line.strip_prefix("export "));
        let pairs = exports
            .flat_map(str::split_whitespace)
            .filter_map(|it| it.split_once('='));
        let env =
            Vec::from_iter(pairs.map(|(name, value)| (name.into(), self.localise("host", value))));
        assert!(env.contains(&("AWS_ENDPOINT".into(), self.real.store.endpoint())));
        let run = binary::run(&Vec::from_iter(line.split(' ')), &env, b"");
        assert_eq!(run.code(), code, "{line}: {}{}", run.stdout, run.stderr);
        run
    }

    /// Returns the guide's command that sends a feature to the listener.
    pub(super) fn request_of_guide(&self) -> String {
        assert_eq!(self.services["listener"]["ports"][0], "127.0.0.1:8090:8090");
        let guide = read("docs/guides/deployment.md");
        let mut blocks = guide.split("```sh\n");
        let block = blocks.find(|block| block.starts_with("curl ")).unwrap();
        let (command, _) = block.split_once("```").unwrap();
        assert!(command.contains("localhost:8090"), "{command}");
        command.replace("localhost:8090", &self.listener_address)
    }

    /// Checks that each service with the image of geoclaim has been started.
    pub(super) fn assert_all_started(&self) {
        for (name, service) in self.services.as_object().unwrap() {
            let is_covered = service["build"].is_null() || self.started.borrow().contains(name);
            assert!(is_covered, "the test does not run the service {name}");
        }
    }
}
