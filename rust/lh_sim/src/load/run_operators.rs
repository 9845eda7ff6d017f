//! Simulates operators that stop, resume, rescue and delete runs until the faults stop.

use std::{sync::Arc, time::Duration};

use lh_machine::{internal::command::Kind, pb};
use tokio::time::sleep;

use crate::{
    history::{Action, HistoryEvent, RunView, is_final},
    load::clients::call_until_known,
    random::Random,
    simulation::Simulation,
    view,
};

/// Sends an operator's request about some run at random intervals.
pub async fn operate(simulation: Arc<Simulation>, mut random: Random) {
    let Some(every_ms) = simulation.plan.operate_ms else { return };
    loop {
        sleep(Duration::from_millis(random.within(1..every_ms * 2))).await;
        if simulation.is_fault_free() {
            return;
        }
        let views = simulation.views();
        if views.is_empty() {
            continue;
        }
        let (run, view) = random.pick(&views).clone();
        let Some((thread, action)) = choose(&simulation, &run, &view, &mut random) else { continue };
        let (simulation, mut random) = (simulation.clone(), random.fork());
        tokio::spawn(async move {
            act(&simulation, &mut random, &run, thread, action).await;
            if action == Action::Stop && random.chance(80) {
                sleep(Duration::from_millis(random.within(500..6_000))).await;
                act(&simulation, &mut random, &run, thread, Action::Resume).await;
            }
        });
    }
}

/// Chooses a thread and an action that suit the state of a run.
fn choose(simulation: &Simulation, run: &str, view: &RunView, random: &mut Random) -> Option<(i32, Action)> {
    let failed: Vec<i32> =
        view.threads.iter().filter(|thread| thread.status == "ERROR").map(|thread| thread.number).collect();
    if !failed.is_empty() && random.chance(60) {
        return Some((*random.pick(&failed), Action::Rescue));
    }
    if simulation.is_settled(run) && random.chance(15) {
        return Some((0, Action::Delete));
    }
    let live: Vec<i32> =
        view.threads.iter().filter(|thread| !is_final(&thread.status)).map(|thread| thread.number).collect();
    if live.is_empty() {
        return None;
    }
    let thread = if random.chance(60) { 0 } else { *random.pick(&live) };
    Some((thread, if random.chance(85) { Action::Stop } else { Action::Resume }))
}

/// Sends the action until its outcome is known.
pub async fn act(simulation: &Simulation, random: &mut Random, run: &str, thread: i32, action: Action) {
    let id = Some(view::wf_run_id(run));
    let kind = match action {
        Action::Stop => Kind::StopWfRun(pb::StopWfRunRequest { wf_run_id: id, thread_run_number: thread }),
        Action::Resume => Kind::ResumeWfRun(pb::ResumeWfRunRequest { wf_run_id: id, thread_run_number: thread }),
        Action::Rescue => Kind::RescueThreadRun(pb::RescueThreadRunRequest {
            wf_run_id: id,
            thread_run_number: thread,
            skip_current_node: random.chance(40),
            ..Default::default()
        }),
        _ => Kind::DeleteWfRun(pb::DeleteWfRunRequest { id }),
    };
    let event = |call| HistoryEvent::Operate { call, run: run.to_owned(), thread, action };
    call_until_known(simulation, random, run, event, &kind).await;
}
