//! Assigns each connection to the engine thread with the fewest connections.

use std::{
    io, net,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use tokio::{net::TcpStream, runtime::Handle};

/// The threads that serve connections, with the number of connections of each.
#[derive(Debug)]
pub struct ConnectionBalancer(Vec<ServingThread>);

#[derive(Debug)]
struct ServingThread {
    runtime: Handle,
    connections: AtomicUsize,
}

impl ConnectionBalancer {
    /// Creates a balancer without connections. `runtimes[0]` belongs to the thread that accepts connections.
    pub fn new(runtimes: Vec<Handle>) -> Arc<Self> {
        Arc::new(Self(
            runtimes.into_iter().map(|runtime| ServingThread { runtime, connections: AtomicUsize::new(0) }).collect(),
        ))
    }

    /// Assigns a connection to the thread with the fewest connections. Among equals, the last thread is chosen, because
    /// the first thread has other work, too.
    pub fn assign(self: &Arc<Self>) -> ThreadAssignment {
        let fewest = (0..self.0.len()).rev().min_by_key(|number| self.0[*number].connections.load(Relaxed));
        let thread = fewest.unwrap_or_default();
        self.0[thread].connections.fetch_add(1, Relaxed);
        ThreadAssignment { balancer: self.clone(), thread }
    }
}

/// The assignment of one connection to a thread, until it is dropped.
#[derive(Debug)]
pub struct ThreadAssignment {
    balancer: Arc<ConnectionBalancer>,
    thread: usize,
}

impl ThreadAssignment {
    /// Returns the runtime of the thread.
    pub fn runtime(&self) -> &Handle {
        &self.balancer.0[self.thread].runtime
    }

    /// Prepares a connection for being served on the thread.
    ///
    /// # Errors
    /// The system cannot detach the socket from the current runtime.
    pub fn hand_off(&self, stream: TcpStream) -> io::Result<ConnectionHandoff> {
        Ok(if self.thread == 0 {
            ConnectionHandoff::SameThread(stream)
        } else {
            ConnectionHandoff::Detached(stream.into_std()?)
        })
    }
}

impl Drop for ThreadAssignment {
    fn drop(&mut self) {
        self.balancer.0[self.thread].connections.fetch_sub(1, Relaxed);
    }
}

/// An accepted connection that is being moved to the thread that will serve it.
#[derive(Debug)]
pub enum ConnectionHandoff {
    /// The connection stays on the thread that accepted it.
    SameThread(TcpStream),
    /// The socket is registered with no runtime while it moves, because a runtime polls only its own sockets.
    Detached(net::TcpStream),
}

impl ConnectionHandoff {
    /// Returns the connection. Must be called on the thread that will serve it.
    ///
    /// # Errors
    /// The system cannot register the socket.
    pub fn into_stream(self) -> io::Result<TcpStream> {
        match self {
            Self::SameThread(stream) => Ok(stream),
            Self::Detached(stream) => TcpStream::from_std(stream),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn new_connections_go_to_the_thread_with_the_fewest() {
        let balancer = ConnectionBalancer::new(vec![Handle::current(); 3]);
        let mut assignments: Vec<ThreadAssignment> = (0..5).map(|_| balancer.assign()).collect();
        assert_eq!(assignments.iter().map(|assignment| assignment.thread).collect::<Vec<_>>(), [2, 1, 0, 2, 1]);
        assignments.remove(2);
        assignments.remove(0);
        assert_eq!([balancer.assign().thread, balancer.assign().thread], [0, 2]);
    }
}
