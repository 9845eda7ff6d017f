//! An HTTP/2 client for tests that depend on the order of single frames.

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::bench::Bench;

/// HTTP/2 client that sends single frames and ignores most of what the server sends.
pub struct Frames(TcpStream);

impl Frames {
    const DATA: u8 = 0;
    const HEADERS: u8 = 1;
    const SETTINGS: u8 = 4;
    const PING: u8 = 6;
    const GOAWAY: u8 = 7;
    const WINDOW_UPDATE: u8 = 8;
    const ACK: u8 = 1;
    const END_STREAM: u8 = 1;
    const END_HEADERS: u8 = 4;

    pub async fn connect(bench: &Bench) -> Self {
        let mut stream = TcpStream::connect(bench.address).await.unwrap();
        stream.set_nodelay(true).unwrap();
        stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
        let mut frames = Self(stream);
        frames.send(Self::SETTINGS, 0, 0, &[]).await;
        frames
    }

    async fn send(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let mut frame = (payload.len() as u32).to_be_bytes()[1..].to_vec();
        frame.extend([kind, flags]);
        frame.extend(stream.to_be_bytes());
        frame.extend(payload);
        self.0.write_all(&frame).await.unwrap();
    }

    /// Starts a call. Its fields are literals that are never indexed (RFC 7541, section 6.2.2).
    pub async fn headers(&mut self, stream: u32, path: &str) {
        let fields = [
            (":method", "POST"),
            (":scheme", "http"),
            (":path", path),
            (":authority", "engine"),
            ("content-type", "application/grpc"),
        ];
        let mut block = Vec::new();
        for (name, value) in fields {
            block.push(0);
            for text in [name, value] {
                block.push(text.len() as u8);
                block.extend(text.as_bytes());
            }
        }
        self.send(Self::HEADERS, Self::END_HEADERS, stream, &block).await;
    }

    /// Sends an empty message and ends the request.
    pub async fn end(&mut self, stream: u32) {
        self.send(Self::DATA, Self::END_STREAM, stream, &[0; 5]).await;
    }

    /// Enlarges the window of a stream, as gRPC for Python does in every call.
    pub async fn window_update(&mut self, stream: u32) {
        self.send(Self::WINDOW_UPDATE, 0, stream, &5_u32.to_be_bytes()).await;
    }

    /// Waits for the next HEADERS frame, and returns its stream. Answers pings, and panics at a connection error.
    pub async fn response(&mut self) -> u32 {
        loop {
            let mut header = [0; 9];
            self.0.read_exact(&mut header).await.unwrap();
            let length = u32::from_be_bytes([0, header[0], header[1], header[2]]);
            let mut payload = vec![0; length as usize];
            self.0.read_exact(&mut payload).await.unwrap();
            match header[3] {
                Self::HEADERS => return u32::from_be_bytes(header[5..].try_into().unwrap()),
                Self::PING => self.send(Self::PING, Self::ACK, 0, &payload).await,
                Self::GOAWAY => assert_eq!(payload[4..], [0; 4], "the error code of GOAWAY"),
                _ => {}
            }
        }
    }
}
