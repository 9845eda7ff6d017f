//! Runs a frontend, from the first connection to a graceful shutdown.

use std::{sync::Arc, time::Duration};

use tokio::{
    runtime::Handle,
    sync::watch,
    task::{JoinHandle, JoinSet},
    time::{Instant, sleep, timeout_at},
};
use tonic_health::{
    ServingStatus,
    pb::health_server::HealthServer,
    server::{HealthReporter, HealthService},
};

use crate::{
    frontend::{
        Frontend,
        connection::{
            connection_balancer::ConnectionBalancer,
            listener::{Listener, ServerContext, accept},
        },
        limits,
    },
    ports::DiskSpace,
};

/// Names in the health service: the whole server and the contract (08/H-2), each with the disk state from which on it
/// is reported as not serving. A server that refuses new runs still has others to finish, so its callers must reach it.
const HEALTH_SERVICES: [(&str, DiskSpace); 2] = [("", DiskSpace::Full), ("littlehorse.LittleHorse", DiskSpace::Low)];

/// Name in the health service that is serving while this server can do work in every shard. Clients that know several
/// servers choose by it (03/E-1330).
const SHARDS_SERVICE: &str = "lhadmin.Shards";

/// A frontend that serves its listeners.
pub struct RunningFrontend {
    frontend: Arc<Frontend>,
    health: HealthReporter,
    stop: watch::Sender<bool>,
    /// Accept loops, one for each listener.
    accept_loops: Vec<JoinHandle<JoinSet<()>>>,
    /// Reports a full disk and unusable shards to health checks.
    health_updates: JoinHandle<()>,
    /// Tasks that disconnect clients which do not read, and reload certificates.
    maintenance: Vec<JoinHandle<()>>,
}

/// Serves `listeners` on the caller's thread until [`RunningFrontend::stop`].
pub async fn serve(listeners: Vec<Listener>, frontend: Arc<Frontend>) -> RunningFrontend {
    serve_on(listeners, frontend, vec![Handle::current()]).await
}

/// Serves `listeners` with connections spread over the threads of these runtimes. The first one must be the caller's.
pub async fn serve_on(listeners: Vec<Listener>, frontend: Arc<Frontend>, threads: Vec<Handle>) -> RunningFrontend {
    let health = HealthReporter::new();
    let state = health_state(&frontend);
    set_health(&health, state).await;
    let service = HealthServer::new(HealthService::from_health_reporter(health.clone()));
    let (stop, stopping) = watch::channel(false);
    let health_updates = tokio::spawn(update_health(health.clone(), frontend.clone(), state));
    let mut maintenance = vec![tokio::spawn(frontend.outgoing_responses.clone().close_slow_readers())];
    let certificates = listeners.iter().filter_map(|listener| listener.certificates.clone());
    maintenance.extend(certificates.map(|certificates| tokio::spawn(certificates.reload_on_change())));
    let shared = Arc::new(ServerContext::new(frontend.clone(), service, ConnectionBalancer::new(threads)));
    let accept = |listener| tokio::spawn(accept(listener, shared.clone(), stopping.clone()));
    let accept_loops = listeners.into_iter().map(accept).collect();
    RunningFrontend { frontend, health, stop, accept_loops, health_updates, maintenance }
}

/// Returns the free disk space, and whether all shards can be used.
fn health_state(frontend: &Frontend) -> (DiskSpace, bool) {
    (frontend.parts.disk_space.get(), frontend.shards_with_runs().all(|shard| shard.leader.is_usable()))
}

async fn set_health(health: &HealthReporter, (space, has_shards): (DiskSpace, bool)) {
    let by_space = HEALTH_SERVICES.map(|(service, insufficient)| (service, space < insufficient));
    for (service, is_serving) in by_space.into_iter().chain([(SHARDS_SERVICE, has_shards)]) {
        let status = if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing };
        health.set_service_status(service, status).await;
    }
}

/// Updates the health service when the state differs from the `reported` one.
async fn update_health(health: HealthReporter, frontend: Arc<Frontend>, mut reported: (DiskSpace, bool)) {
    loop {
        sleep(limits::HEALTH_UPDATE_INTERVAL).await;
        let now = health_state(&frontend);
        if now != reported {
            set_health(&health, now).await;
            reported = now;
        }
    }
}

impl RunningFrontend {
    /// Stops gracefully: refuses new RPCs, ends poll streams (04/TW-34i), waits for reports of outstanding tasks,
    /// accepts no more connections, waits for unary calls in flight and sends GOAWAY. After `drain`, closes all
    /// connections (08/F-1).
    pub async fn stop(mut self, drain: Duration) {
        let deadline = Instant::now() + drain;
        self.frontend.begin_shutdown();
        self.health_updates.abort();
        for service in HEALTH_SERVICES.map(|(service, _)| service).into_iter().chain([SHARDS_SERVICE]) {
            self.health.set_service_status(service, ServingStatus::NotServing).await;
            // Watching streams receive the first status and then end; otherwise they would keep their connections open.
            self.health.clear_service_status(service).await;
            self.health.set_service_status(service, ServingStatus::NotServing).await;
        }
        // Must finish before GOAWAY: after it, workers could report neither on their connections nor on new ones.
        let _ =
            timeout_at(deadline, self.frontend.outstanding_tasks.wait_for_reports(limits::REPORT_IDLE_TIMEOUT)).await;
        self.stop.send_replace(true);
        for accept_loop in self.accept_loops {
            let Ok(mut connections) = accept_loop.await else { continue };
            let drained = async { while connections.join_next().await.is_some() {} };
            if timeout_at(deadline, drained).await.is_err() {
                connections.shutdown().await;
            }
        }
        self.maintenance.iter().for_each(JoinHandle::abort);
    }
}
