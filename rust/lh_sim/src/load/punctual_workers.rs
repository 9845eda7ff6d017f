//! Simulates workers whose functions end well before their timeouts, and that repeat a report until a server takes it.
//! Their attempts must never time out, whatever happens to the servers (I29).

use std::{sync::Arc, time::Duration};

use lh_core::ports::{Delivery, PollService};
use lh_machine::pb;
use tokio::time::{sleep, timeout};

use crate::{
    history::{CallOutcome, HistoryEvent},
    load::workers::TaskReporter,
    random::Random,
    simulation::Simulation,
    specs,
    view::task_name,
};

/// Time without a task after which a worker polls for another TaskDef.
const SWITCH_AFTER: Duration = Duration::from_millis(500);

/// Longest duration of a function, in ms. The shortest timeout is two seconds.
const WORK_MAX_MS: u64 = 900;

/// Takes tasks until the faults stop.
pub async fn work(simulation: Arc<Simulation>, name: String, mut random: Random) {
    for stream in (1..).take_while(|_| !simulation.is_fault_free()) {
        let dispatcher = simulation.wait_for_server().await.runner.dispatcher.clone();
        let (opened, mut deliveries) = dispatcher.open_stream(specs::TENANT);
        let worker = format!("{name}-{stream}");
        let task_def_id = Some(pb::TaskDefId { name: specs::task_def(random.within(0..simulation.plan.task_defs)) });
        let poll = pb::PollTaskRequest { task_def_id, client_id: worker.clone(), ..Default::default() };
        if dispatcher.enqueue(opened, poll).is_ok()
            && let Ok(Some(Delivery::Task { task, .. })) = timeout(SWITCH_AFTER, deliveries.recv()).await
        {
            let reporter = TaskReporter { simulation: simulation.clone(), task: *task, worker };
            tokio::spawn(execute(reporter, random.fork()));
        }
        deliveries.close();
        dispatcher.close(opened, &mut deliveries);
        sleep(Duration::from_millis(random.within(1..50))).await;
    }
}

async fn execute(reporter: TaskReporter, mut random: Random) {
    let TaskReporter { simulation, task, worker } = &reporter;
    let (task, attempt) = (task_name(task.task_run_id.as_ref()), task.attempt_number.max(0) as usize);
    simulation.record(HistoryEvent::Delivered { worker: worker.clone(), task: task.clone(), attempt });
    sleep(Duration::from_millis(random.within(1..WORK_MAX_MS))).await;
    simulation.record(HistoryEvent::Finished { task, attempt });
    while !simulation.is_finished() && reporter.report(true, 0, &mut random).await == CallOutcome::Unknown {}
}

/// Lets the frontends refuse all reports at random intervals, as overloaded ones do, until the faults stop.
pub async fn refuse_reports(simulation: Arc<Simulation>, mut random: Random) {
    let Some(mean_ms) = simulation.plan.refusal_ms else { return };
    while !simulation.is_fault_free() {
        sleep(Duration::from_millis(random.within(1..2 * mean_ms))).await;
        simulation.set_refusing(!simulation.is_fault_free());
        sleep(Duration::from_millis(simulation.plan.next_outage_ms(&mut random))).await;
        simulation.set_refusing(false);
    }
}
