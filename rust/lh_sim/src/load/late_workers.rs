//! Simulates workers that lose contact until their attempts have ended, and then say what has happened (04/E-2810).
//!
//! The late report comes at a random time after the timeout, so it races with retries, with the reactions and cancellations
//! of workflows, with operators, and with the moves of runs.

use std::{sync::Arc, time::Duration};

use lh_core::ports::{Delivery, PollService};
use lh_machine::{
    Read,
    admin::{
        ClaimSettlement, PollOrigin, SettleClaimsResponse, TaskClaim,
        claim_settlement::{Evidence, Outcome},
    },
    internal::command::Kind,
    pb,
};
use prost::Message;
use tokio::time::{sleep, timeout};

use crate::{
    history::{CallOutcome, HistoryEvent},
    load::{
        clients::{READ_TIMEOUT, outcome},
        workers::TaskReporter,
    },
    random::Random,
    simulation::Simulation,
    specs,
    view::task_name,
};

/// Time without a task after which a worker polls for another TaskDef.
const SWITCH_AFTER: Duration = Duration::from_secs(2);

/// Attempts to send a settlement whose outcome is unknown.
const SETTLEMENTS_MAX: usize = 5;

/// Takes tasks until the faults stop. No other worker has this `number`.
pub async fn work(simulation: Arc<Simulation>, number: u64, mut random: Random) {
    for stream in (1..).take_while(|_| !simulation.is_fault_free()) {
        let dispatcher = simulation.wait_for_server().await.runner.dispatcher.clone();
        let (opened, mut deliveries) = dispatcher.open_stream(specs::TENANT);
        let origin = PollOrigin { worker: number, stream, ..Default::default() };
        dispatcher.set_origin(opened, origin);
        let name = match simulation.plan.has_scripts && random.chance(85) {
            true => lh_scripted::definitions::TASK.to_owned(),
            false => specs::task_def(random.within(0..simulation.plan.task_defs)),
        };
        let worker = format!("settling-{number}-{stream}");
        let task_def_id = Some(pb::TaskDefId { name });
        let poll = pb::PollTaskRequest { task_def_id, client_id: worker.clone(), ..Default::default() };
        if dispatcher.enqueue(opened, poll).is_ok()
            && let Ok(Some(Delivery::Task { task, .. })) = timeout(SWITCH_AFTER, deliveries.recv()).await
        {
            let reporter = TaskReporter { simulation: simulation.clone(), task: *task, worker };
            tokio::spawn(answer_late(reporter, origin, random.fork()));
        }
        deliveries.close();
        dispatcher.close(opened, &mut deliveries);
        sleep(Duration::from_millis(random.within(1..50))).await;
    }
}

async fn answer_late(reporter: TaskReporter, origin: PollOrigin, mut random: Random) {
    let TaskReporter { simulation, task, worker } = &reporter;
    let name = task_name(task.task_run_id.as_ref());
    let run = name.split('/').next().unwrap_or_default();
    simulation.record(HistoryEvent::Session { worker: worker.clone() });
    simulation.record(HistoryEvent::Silent { run: run.to_owned() });
    let has_begun = random.chance(75);
    if has_begun {
        let attempt = task.attempt_number.max(0) as usize;
        simulation.record(HistoryEvent::Delivered { worker: worker.clone(), task: name.clone(), attempt });
    }
    let Some(claim) = find_claim(simulation, run, origin).await else { return };
    // A report of its death ends the attempt as the heartbeat timeout would, but at a known moment.
    let lost =
        ClaimSettlement { claim: Some(claim), outcome: Outcome::Disconnected as i32, evidence: Evidence::Exit as i32 };
    reconcile(simulation, run, &lost).await;
    let delay_max_ms = *random.pick(&[20, 300, 3_000]);
    sleep(Duration::from_millis(random.within(0..delay_max_ms))).await;
    if has_begun {
        reporter.report(random.chance(85), 0, &mut random).await;
    } else {
        reconcile(simulation, run, &ClaimSettlement { outcome: Outcome::Missing as i32, ..lost }).await;
    }
}

async fn find_claim(simulation: &Simulation, run: &str, origin: PollOrigin) -> Option<TaskClaim> {
    let server = simulation.wait_for_server().await;
    let listed = timeout(READ_TIMEOUT, server.read(run, Read::Claims(origin.worker))).await.ok()?.ok()?.ok()?;
    let listed = SettleClaimsResponse::decode(listed.as_slice()).expect("a shard lists valid claims");
    listed.claims.into_iter().find(|claim| claim.origin == Some(origin))
}

async fn reconcile(simulation: &Simulation, run: &str, settlement: &ClaimSettlement) {
    for _ in 0..SETTLEMENTS_MAX {
        let reply = simulation.wait_for_server().await.propose(run, Kind::SettleClaim(settlement.clone()));
        if outcome(reply, READ_TIMEOUT).await == CallOutcome::Ok {
            return;
        }
    }
}
