//! Parses the command line into a [`Plan`]: `--name value` pairs, each with a default that `USAGE` in `main.rs` names.

use std::{collections::BTreeMap, path::PathBuf, str::FromStr, time::Duration};

use crate::{
    attack::Attack,
    load::{
        plan::{Plan, StartPolicy},
        start::StartPlan,
        tls::TlsFiles,
    },
    transport::server::ListenOptions,
};

/// Shortest payload. It must have room for the run's sequence number as 16 hexadecimal digits.
const PAYLOAD_BYTES_MIN: usize = 16;
/// Default number of connections, which is rounded up to the same number for each server.
const CONNECTIONS: usize = 3;
const SHARED: [&str; 22] = [
    "server",
    "name",
    "ca",
    "cert",
    "key",
    "server-pid",
    "length",
    "loop",
    "nops",
    "running",
    "seconds",
    "warmup",
    "tasks",
    "warmup-tasks",
    "connections",
    "streams",
    "session",
    "polls",
    "payload",
    "task-timeout",
    "drain",
    "verify",
];

/// Options with their values as text.
struct Options(BTreeMap<String, String>);

impl Options {
    fn parse(words: &[String], known: &[&str]) -> Result<Self, String> {
        let mut options = BTreeMap::new();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let name = word.strip_prefix("--").ok_or_else(|| format!("expected an option, found '{word}'"))?;
            let (name, value) = match name.split_once('=') {
                Some((name, value)) => (name, value.to_owned()),
                None => (name, words.next().cloned().ok_or_else(|| format!("--{name} needs a value"))?),
            };
            if !known.contains(&name) {
                return Err(format!("unknown option --{name}; known here: --{}", known.join(" --")));
            }
            options.insert(name.to_owned(), value);
        }
        Ok(Self(options))
    }

    fn get<T: FromStr>(&self, name: &str) -> Result<Option<T>, String> {
        self.0.get(name).map(|text| text.parse().map_err(|_| format!("--{name}: cannot read '{text}'"))).transpose()
    }

    fn at_least<T: FromStr + PartialOrd + std::fmt::Display>(
        &self,
        name: &str,
        default: T,
        minimum: T,
    ) -> Result<T, String> {
        let value = self.get(name)?.unwrap_or(default);
        if value >= minimum { Ok(value) } else { Err(format!("--{name} must be at least {minimum}")) }
    }

    fn seconds(&self, name: &str, default: f64) -> Result<Duration, String> {
        let seconds: f64 = self.at_least(name, default, 0.0)?;
        Duration::try_from_secs_f64(seconds).map_err(|error| format!("--{name}: {error}"))
    }

    /// Returns the addresses that `--server` lists, and none without that option.
    fn servers(&self) -> Vec<String> {
        let listed = self.0.get("server").into_iter().flat_map(|list| list.split(','));
        listed.map(|server| server.trim().to_owned()).collect()
    }

    fn connections(&self) -> Result<usize, String> {
        let servers = self.servers().len().max(1);
        self.at_least("connections", CONNECTIONS.next_multiple_of(servers), servers)
    }

    fn tls_files(&self) -> Result<Option<TlsFiles>, String> {
        match (self.get("ca")?, self.get("cert")?, self.get("key")?) {
            (None, None, None) => Ok(None),
            (Some(authority), None, None) => Ok(Some(TlsFiles { authority, identity: None })),
            (Some(authority), Some(cert), Some(key)) => Ok(Some(TlsFiles { authority, identity: Some((cert, key)) })),
            _ => Err("--cert and --key need each other, and --ca".to_owned()),
        }
    }

    fn plan(&self, case: &'static str, pace: StartPolicy, length: u32, polls: usize) -> Result<Plan, String> {
        Ok(Plan {
            case,
            pace,
            servers: self.servers(),
            name: self.get("name")?,
            tls: self.tls_files()?,
            server_process: self.get("server-pid")?,
            length: self.at_least("length", length, 1)?,
            is_loop: self.get("loop")?.unwrap_or(false),
            nops: self.get("nops")?.unwrap_or(0),
            running: self.get("running")?,
            task_timeout_s: self.at_least("task-timeout", 60, 1)?,
            window: self.seconds("seconds", 10.0)?,
            warmup: self.seconds("warmup", 2.0)?,
            warmup_tasks: self.get("warmup-tasks")?,
            window_tasks: self.get("tasks")?,
            connections: self.connections()?,
            streams: self.at_least("streams", 2, 1)?,
            uses_session: self.get("session")?.unwrap_or(false),
            polls: self.at_least("polls", polls, 1)?,
            payload_bytes: self.at_least("payload", PAYLOAD_BYTES_MIN, PAYLOAD_BYTES_MIN)?,
            drain: self.seconds("drain", 30.0)?,
            verify: self.at_least("verify", 200, 0)?,
        })
    }

    fn latency_plan(&self, case: &'static str) -> Result<Plan, String> {
        let rate: f64 = self.at_least("rate", 10.0, 0.001)?;
        self.plan(case, StartPolicy::PerSecond(rate), 1, 64)
    }

    fn chain_plan(&self, case: &'static str) -> Result<Plan, String> {
        let in_flight: usize = self.at_least("in-flight", 64, 1)?;
        self.plan(case, StartPolicy::InFlight(in_flight), 10, in_flight)
    }
}

/// Parses the options of `lh_load chain`.
pub fn chain(words: &[String]) -> Result<Plan, String> {
    with_server(Options::parse(words, &[&SHARED[..], &["in-flight"]].concat())?.chain_plan("chain")?)
}

/// Parses the options of `lh_load latency`.
pub fn latency(words: &[String]) -> Result<Plan, String> {
    let options = Options::parse(words, &[&SHARED[..], &["rate"]].concat())?;
    with_server(options.latency_plan("latency")?)
}

/// Parses the options of `lh_load start`.
pub fn start(words: &[String]) -> Result<StartPlan, String> {
    let options = Options::parse(words, &["server", "wf-spec", "count", "in-flight", "connections", "variable"])?;
    let servers = options.servers();
    require_servers(&servers)?;
    Ok(StartPlan {
        servers,
        wf_spec: options.get("wf-spec")?.ok_or("--wf-spec NAME is missing")?,
        count: options.at_least("count", 1000, 1)?,
        in_flight: options.at_least("in-flight", 64, 1)?,
        connections: options.connections()?,
        variable: options.get("variable")?,
    })
}

/// Parses the options of `lh_load attack`.
pub fn attack(words: &[String]) -> Result<Attack, String> {
    let options = Options::parse(words, &["server", "kind", "count", "seconds"])?;
    Ok(Attack {
        kind: options.get("kind")?.ok_or("--kind KIND is missing")?,
        server: options.get("server")?.ok_or("--server HOST:PORT is missing")?,
        count: options.at_least("count", 4, 1)?,
        length: options.seconds("seconds", 10.0)?,
    })
}

/// Parses the options of `lh_load transport`, with the file that its server syncs to. There is no option for the server
/// and none for reading runs back, because `lh_load` starts that server itself and it stores no runs.
pub fn transport(words: &[String]) -> Result<(Plan, Option<PathBuf>), String> {
    let known: Vec<&str> = SHARED
        .iter()
        .copied()
        .filter(|name| !["server", "ca", "cert", "key", "server-pid", "verify", "nops", "running"].contains(name))
        .collect();
    let options = Options::parse(words, &[&known[..], &["in-flight", "rate", "log"]].concat())?;
    let is_open_loop = options.get::<f64>("rate")?.is_some();
    let plan = if is_open_loop { options.latency_plan("transport")? } else { options.chain_plan("transport")? };
    Ok((Plan { verify: 0, ..plan }, options.get("log")?))
}

/// Parses the options of `lh_load transport-server`.
pub fn transport_server(words: &[String]) -> Result<ListenOptions, String> {
    let options = Options::parse(words, &["listen", "exit-with-stdin", "log"])?;
    Ok(ListenOptions {
        address: options.get("listen")?.unwrap_or_else(|| "127.0.0.1:0".to_owned()),
        exit_with_stdin: options.get("exit-with-stdin")?.unwrap_or(false),
        log: options.get("log")?,
    })
}

/// Parses the options of `lh_load relay`; returns the round trip.
pub fn relay(words: &[String]) -> Result<Duration, String> {
    Options::parse(words, &["round-trip"])?.seconds("round-trip", 0.002)
}

fn with_server(plan: Plan) -> Result<Plan, String> {
    require_servers(&plan.servers)?;
    Ok(plan)
}

fn require_servers(servers: &[String]) -> Result<(), String> {
    if servers.is_empty() { Err("--server HOST:PORT is missing".to_owned()) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn options_are_typed_and_defaults_follow_the_runs_in_flight() {
        let plan = chain(&words("--server h:1 --in-flight 512 --seconds=1.5")).unwrap();
        assert!(matches!(plan.pace, StartPolicy::InFlight(512)));
        assert_eq!((plan.polls, plan.length, plan.window), (512, 10, Duration::from_millis(1500)));
        assert_eq!(latency(&words("--server h:1 --rate 2.5")).unwrap().length, 1);
    }

    #[test]
    fn each_server_gets_the_same_number_of_connections() {
        for (servers, connections) in [("a:1", 3), ("a:1,b:1", 4), ("a:1,b:1,c:1,d:1,e:1", 5)] {
            let plan = chain(&words(&format!("--server {servers}"))).unwrap();
            assert_eq!((plan.servers.join(",").as_str(), plan.connections), (servers, connections));
        }
    }

    #[test]
    fn windows_may_be_counted_in_tasks() {
        let plan = chain(&words("--server h:1 --loop true --tasks 5 --warmup-tasks 9")).unwrap();
        assert!(plan.is_loop);
        assert_eq!((plan.warmup_tasks, plan.window_tasks), (Some(9), Some(5)));
    }

    #[test]
    fn starts_need_a_server_and_a_wf_spec() {
        assert!(start(&words("--server h:1")).err().unwrap().contains("--wf-spec"));
        assert!(start(&words("--wf-spec w")).err().unwrap().contains("--server"));
        let starts = start(&words("--server h:1 --wf-spec w --count 7 --variable v")).unwrap();
        assert_eq!((starts.count, starts.in_flight, starts.variable.as_deref()), (7, 64, Some("v")));
    }

    #[test]
    fn attacks_have_a_kind() {
        assert!(attack(&words("--server h:1")).err().unwrap().contains("--kind"));
        assert!(attack(&words("--server h:1 --kind nonsense")).is_err());
        let attack = attack(&words("--server h:1 --kind slow-readers --count 7 --seconds 0.5")).unwrap();
        assert_eq!((attack.kind, attack.count), (crate::attack::AttackKind::SlowReaders, 7));
    }

    #[test]
    fn wrong_options_are_refused_by_name() {
        for (line, part) in [
            ("--in-flight 64", "--server"),
            ("--server h:1 --rate 3", "--rate"),
            ("--server h:1 --length zero", "--length"),
            ("--server h:1 --length 0", "at least 1"),
            ("--server h:1 --payload 3", "at least 16"),
            ("--server h:1,h:2 --connections 1", "at least 2"),
            ("--server h:1 --cert c --key k", "--ca"),
            ("--server h:1 --polls", "--polls"),
            ("--server h:1 64", "'64'"),
        ] {
            let message = chain(&words(line)).err().unwrap();
            assert!(message.contains(part), "{line}: {message}");
        }
        assert!(transport(&words("--server h:1")).is_err());
    }

    #[test]
    fn the_transport_is_driven_as_the_server_is() {
        assert!(matches!(transport(&words("--in-flight 7")).unwrap().0.pace, StartPolicy::InFlight(7)));
        let (plan, log) = transport(&words("--rate 7 --log here")).unwrap();
        assert!(matches!(plan.pace, StartPolicy::PerSecond(7.0)));
        assert_eq!((plan.length, plan.verify, log), (1, 0, Some(PathBuf::from("here"))));
    }
}
