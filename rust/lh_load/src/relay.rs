//! Relays the connections to one server and delays their data, so that loopback has the round trip of a network.
//!
//! It uses threads, because tokio rounds its timers up to whole milliseconds.

use std::{
    io::{self, Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

/// Size of a read, which is enough for a whole batch of messages.
const CHUNK_BYTES: usize = 64 << 10;

/// Prints `ready HOST:PORT`, reads the server's address from standard input, and relays until that input ends.
///
/// The address comes later because the server must know the relay's address before it starts.
pub fn serve(round_trip: Duration) -> Result<(), String> {
    let failed = |error: io::Error| format!("cannot relay: {error}");
    let listener = TcpListener::bind("127.0.0.1:0").map_err(failed)?;
    println!("ready {}", listener.local_addr().map_err(failed)?);
    let Some(server) = io::stdin().lines().next().transpose().map_err(failed)? else { return Ok(()) };
    thread::spawn(move || {
        for client in listener.incoming() {
            if let Err(error) = client.and_then(|client| connect(client, &server, round_trip / 2)) {
                eprintln!("lh_load: cannot relay to {server}: {error}");
            }
        }
    });
    io::copy(&mut io::stdin(), &mut io::sink()).map_err(failed)?;
    Ok(())
}

fn connect(client: TcpStream, server: &str, delay: Duration) -> io::Result<()> {
    let server = TcpStream::connect(server)?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    forward(client.try_clone()?, server.try_clone()?, delay);
    forward(server, client, delay);
    Ok(())
}

/// Forwards one direction until it ends or fails. Reading continues while data waits, so delays do not add up.
fn forward(mut source: TcpStream, mut target: TcpStream, delay: Duration) {
    let (sender, chunks) = mpsc::channel();
    thread::spawn(move || {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Ok(size @ 1..) = source.read(&mut buffer) {
            if sender.send((Instant::now() + delay, buffer[..size].to_vec())).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        for (due, chunk) in chunks {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if target.write_all(&chunk).is_err() {
                break;
            }
        }
        // This fails only if the target has already closed the connection.
        drop(target.shutdown(Shutdown::Write));
    });
}
