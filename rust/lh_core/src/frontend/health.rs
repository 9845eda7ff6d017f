//! The standard health service: whether the disk has space, and whether this server can do work in every shard.

use std::sync::Arc;

use tokio::{runtime::Handle, task::JoinHandle, time::sleep};
use tonic::{Request, Response, Status};
use tonic_health::{
    ServingStatus,
    pb::{HealthCheckRequest, HealthCheckResponse, health_server::Health},
    server::{HealthReporter, HealthService, WatchStream},
};

use crate::{
    frontend::{Frontend, limits},
    ports::DiskSpace,
};

/// Names in the health service: the whole server and the contract (08/H-2), each with the disk state from which on it
/// is reported as not serving. A server that refuses new runs still has open runs to finish, so its callers must reach
/// it.
const HEALTH_SERVICES: [(&str, DiskSpace); 2] = [("", DiskSpace::Full), ("littlehorse.LittleHorse", DiskSpace::Low)];

/// Name in the health service that is serving while this server can do work in every shard. Clients that know several
/// servers choose by it (03/E-1330).
const SHARDS_SERVICE: &str = "lhadmin.Shards";

/// The free disk space, and whether all shards can be used.
type HealthState = (DiskSpace, bool);

/// The health of one server.
pub struct ServerHealth {
    frontend: Arc<Frontend>,
    threads: Vec<Handle>,
    reporter: HealthReporter,
    service: HealthService,
}

impl ServerHealth {
    /// Returns the service of a server with these threads, and the task that keeps it up to date.
    pub async fn start(frontend: Arc<Frontend>, threads: Vec<Handle>) -> (Arc<Self>, JoinHandle<()>) {
        let reporter = HealthReporter::new();
        let service = HealthService::from_health_reporter(reporter.clone());
        let health = Arc::new(Self { frontend, threads, reporter, service });
        let state = health.state();
        health.report(state).await;
        (health.clone(), tokio::spawn(health.update(state)))
    }

    /// Reports that nothing is served any more.
    pub async fn report_stop(&self) {
        let mut reporter = self.reporter.clone();
        for service in HEALTH_SERVICES.map(|(service, _)| service).into_iter().chain([SHARDS_SERVICE]) {
            reporter.set_service_status(service, ServingStatus::NotServing).await;
            // Watching streams receive the first status and then end; otherwise they would keep their connections open.
            reporter.clear_service_status(service).await;
            reporter.set_service_status(service, ServingStatus::NotServing).await;
        }
    }

    fn state(&self) -> HealthState {
        let parts = &self.frontend.parts;
        let has_run_shards = self.frontend.shards_with_runs().all(|shard| shard.leader.is_usable());
        (parts.disk_space.get(), has_run_shards && parts.metadata_leader.is_usable())
    }

    async fn report(&self, (space, has_shards): HealthState) {
        let by_space = HEALTH_SERVICES.map(|(service, insufficient)| (service, space < insufficient));
        for (service, is_serving) in by_space.into_iter().chain([(SHARDS_SERVICE, has_shards)]) {
            let status = if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing };
            self.reporter.set_service_status(service, status).await;
        }
    }

    async fn update(self: Arc<Self>, mut reported: HealthState) {
        loop {
            sleep(limits::HEALTH_UPDATE_INTERVAL).await;
            let now = self.state();
            if now != reported {
                self.report(now).await;
                reported = now;
            }
        }
    }

    /// Returns once the interpreter and each thread have had a turn. A thread that is blocked by a hanging disk holds
    /// up calls, and cannot report that (03/E-1962).
    async fn wait_for_all_threads(&self) {
        // Errors mean that the server stops, which the status then says.
        if let Some(mut turn) = self.frontend.parts.cold_handler.ping() {
            let _ = turn.changed().await;
        }
        for thread in &self.threads {
            let _ = thread.spawn(async {}).await;
        }
    }
}

#[tonic::async_trait]
impl Health for ServerHealth {
    type WatchStream = WatchStream;

    async fn check(&self, request: Request<HealthCheckRequest>) -> Result<Response<HealthCheckResponse>, Status> {
        if request.get_ref().service == SHARDS_SERVICE {
            self.wait_for_all_threads().await;
        }
        self.service.check(request).await
    }

    async fn watch(&self, request: Request<HealthCheckRequest>) -> Result<Response<WatchStream>, Status> {
        self.service.watch(request).await
    }
}
