//! Runs a frontend, from the first connection to a graceful shutdown.

use std::{sync::Arc, time::Duration};

use tokio::{
    runtime::Handle,
    sync::watch,
    task::{JoinHandle, JoinSet},
    time::{Instant, timeout_at},
};
use tonic_health::pb::health_server::HealthServer;

use crate::frontend::{
    Frontend,
    connection::{
        connection_balancer::ConnectionBalancer,
        listener::{Listener, ServerContext, accept},
    },
    health::ServerHealth,
    limits,
};

/// A frontend that serves its listeners.
pub struct RunningFrontend {
    frontend: Arc<Frontend>,
    health: Arc<ServerHealth>,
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
    let (health, health_updates) = ServerHealth::start(frontend.clone(), threads.clone()).await;
    let service = HealthServer::from_arc(health.clone());
    let (stop, stopping) = watch::channel(false);
    let mut maintenance = vec![tokio::spawn(frontend.outgoing_responses.clone().close_slow_readers())];
    let certificates = listeners.iter().filter_map(|listener| listener.certificates.clone());
    maintenance.extend(certificates.map(|certificates| tokio::spawn(certificates.reload_on_change())));
    let shared = Arc::new(ServerContext::new(frontend.clone(), service, ConnectionBalancer::new(threads)));
    let accept = |listener| tokio::spawn(accept(listener, shared.clone(), stopping.clone()));
    let accept_loops = listeners.into_iter().map(accept).collect();
    RunningFrontend { frontend, health, stop, accept_loops, health_updates, maintenance }
}

impl RunningFrontend {
    /// Stops gracefully: refuses new RPCs, ends poll streams (04/TW-34i), waits for reports of outstanding tasks,
    /// accepts no more connections, waits for unary calls in flight and sends GOAWAY. After `drain`, closes all
    /// connections (08/F-1).
    pub async fn stop(self, drain: Duration) {
        let deadline = Instant::now() + drain;
        self.frontend.begin_shutdown();
        self.health_updates.abort();
        self.health.report_stop().await;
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
