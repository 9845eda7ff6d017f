//! Drives a server with a native load from a process of its own, and prints one JSON object on standard output.
//!
//! ```text
//!   arguments ──► plan ──► load ─────► report (JSON)
//!                           │ definitions   registers one TaskDef and one WfSpec with a chain of tasks
//!                           │ connection    HTTP/2 connections and typed calls
//!                           │ plan          settings, among them the policy for starting runs
//!                           │ workers       poll streams, reports
//!                           │ start         many runs of an existing WfSpec
//!                           │ ledger        counts, latencies, errors
//!                           └ verify        reads finished runs back
//!   attack/                                 broken and hostile clients
//!   relay                                   a network with a longer round trip
//!   transport/                              a server without an engine, as the upper limit
//! ```
#![forbid(unsafe_code)]

mod arguments;
mod attack;
mod load;
mod process;
mod relay;
mod transport;

use std::process::ExitCode;

/// The same allocator as in the server, so that the transport case differs from it by the engine only.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const USAGE: &str = "\
usage: lh_load chain     --server HOST:PORT [options]   keep runs in flight; measures throughput
       lh_load latency   --server HOST:PORT [options]   start runs at a rate; measures start -> task, and task -> task
       lh_load start     --server HOST:PORT --wf-spec NAME [--count N] [--in-flight N] [--connections N]
                         [--variable NAME]              start N runs of a WfSpec that exists, as fast as it goes;
                                                        each gives VARIABLE a STR of its own
       lh_load attack    --server HOST:PORT --kind KIND [--count N] [--seconds S]
                         connections, streams, resets, slow-readers, reconnects, poison or values
       lh_load transport [--log FILE] [options]         `chain`, or `latency` if --rate is given, against a server
                                                        without an engine, which syncs to FILE before it answers
       lh_load transport-server --listen HOST:PORT [--log FILE]
                                                        that server alone; prints `ready HOST:PORT`
       lh_load relay [--round-trip S]                   prints `ready HOST:PORT`, reads a server's address from its
                                                        input, and relays to it with a delay until the input ends
options:
  --server A,B,C      several servers of a cluster, over which the connections are spread (not for attack)
  --length N          tasks per run                     (chain, transport: 10; latency: 1)
  --name NAME         use this WfSpec and TaskDef: a chain of --length tasks, both with one STR called `input`
  --loop true         two TASK nodes visited --length times together, instead of as many nodes
  --nops N            NOP nodes that a run passes between two tasks, 500 at most (0)
  --running N         a limit of N running tasks for each run, which is never reached: the cost of limits
  --in-flight N       runs in flight                    (chain, transport: 64)
  --rate R            runs started per second           (latency: 10)
  --seconds S         length of the measured window     (10)
  --warmup S          load before the window            (2)
  --tasks N           end the window after N tasks; --seconds is then its longest
  --warmup-tasks N    begin the window after N tasks; --warmup is then the longest it may take
  --connections N     HTTP/2 connections                (3, rounded up to the same number for each server)
  --streams N         poll streams per connection       (2)
  --session true      each stream is a worker session, with its reports (not for transport)
  --polls N           waiting polls over all streams    (as many as runs in flight; latency: 64)
  --payload BYTES     size of each task's input/output  (16, at least 16)
  --task-timeout S    timeout of each task; drives longer than it also pay for deadlines of tasks done long ago (60)
  --drain S           time limit for runs still in flight after the window (30)
  --verify N          finished runs to read back        (chain, latency: 200)
  --ca FILE           encrypt connections; this authority (PEM) has signed the server's certificate
  --cert FILE         certificate of this client (PEM), with its private key in --key FILE
  --server-pid PID    process whose CPU time is measured over the window
exit status: 0 = all runs finished as expected; 1 = the JSON shows those that did not; 2 = could not run";

fn main() -> ExitCode {
    match run() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(1),
        Err(message) => {
            eprintln!("lh_load: {message}");
            ExitCode::from(2)
        }
    }
}

/// Runs the subcommand. Returns `Ok(false)` if runs were lost, failed or misdelivered.
fn run() -> Result<bool, String> {
    let mut words = std::env::args().skip(1);
    let command = words.next().ok_or(USAGE)?;
    let words: Vec<String> = words.collect();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| format!("cannot start the runtime: {error}"))?;
    match command.as_str() {
        "chain" => runtime.block_on(drive(arguments::chain(&words)?)),
        "start" => runtime.block_on(start(arguments::start(&words)?)),
        "attack" => runtime.block_on(attack(arguments::attack(&words)?)),
        "latency" => runtime.block_on(drive(arguments::latency(&words)?)),
        "relay" => relay::serve(arguments::relay(&words)?).map(|()| true),
        "transport" => {
            let (mut plan, log) = arguments::transport(&words)?;
            let server = transport::child::ServerProcess::start(log.as_deref())?;
            plan.servers = vec![server.address.clone()];
            plan.server_process = Some(server.process_id());
            runtime.block_on(drive(plan))
        }
        "transport-server" => {
            runtime.block_on(transport::server::serve(arguments::transport_server(&words)?)).map(|()| true)
        }
        _ => Err(USAGE.to_owned()),
    }
}

async fn start(starts: load::start::StartPlan) -> Result<bool, String> {
    let outcome = load::start::run(starts).await?;
    println!("{}", outcome.json);
    Ok(outcome.sound)
}

async fn attack(attack: attack::Attack) -> Result<bool, String> {
    println!("{}", attack::run(attack).await?.json);
    Ok(true)
}

async fn drive(plan: load::plan::Plan) -> Result<bool, String> {
    let outcome = load::run(plan).await?;
    println!("{}", outcome.json);
    Ok(outcome.sound)
}
