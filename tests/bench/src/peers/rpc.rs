//! The part of JSON-RPC over WebSocket (RFC 6455) that a client of CometBFT on loopback needs.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::io;
use std::net::SocketAddr;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

const FINAL: u8 = 0x80;
const MASKED: u8 = 0x80;
const TEXT: u8 = 1;
const CLOSE: u8 = 8;

/// Opens a connection.
pub(super) async fn connect(address: SocketAddr) -> io::Result<(Requests, Answers)> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let (reader, mut writer) = stream.into_split();
    let upgrade = format!(
        "GET /websocket HTTP/1.1\r\nHost: {address}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
    );
    writer.write_all(upgrade.as_bytes()).await?;
    let (mut reader, mut head) = (BufReader::with_capacity(1 << 16, reader), String::new());
    while !head.ends_with("\r\n\r\n") && reader.read_line(&mut head).await? > 0 {}
    if !head.starts_with("HTTP/1.1 101") {
        return Err(io::Error::other(format!("the node refuses a WebSocket: {head:?}")));
    }
    Ok((Requests { writer, frames: Vec::new() }, Answers(reader)))
}

pub(super) struct Requests {
    writer: OwnedWriteHalf,
    frames: Vec<u8>,
}

impl Requests {
    /// Adds a request for the next flush. `params` are the fields of a JSON object.
    pub(super) fn add(&mut self, method: &str, params: &str) {
        let request = format!(r#"{{"jsonrpc":"2.0","id":1,"method":"{method}","params":{{{params}}}}}"#);
        frame(&mut self.frames, request.as_bytes());
    }

    pub(super) async fn flush(&mut self) -> io::Result<()> {
        self.writer.write_all(&self.frames).await?;
        self.frames.clear();
        Ok(())
    }

    pub(super) async fn send(&mut self, method: &str, params: &str) -> io::Result<()> {
        self.add(method, params);
        self.flush().await
    }
}

pub(super) struct Answers(BufReader<OwnedReadHalf>);

impl Answers {
    /// The result of the next answer or event. A node answers a connection's requests in order.
    pub(super) async fn next<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        #[derive(Deserialize)]
        struct Answer<T> {
            result: Option<T>,
            #[serde(default)]
            error: serde_json::Value,
        }
        let answer: Answer<T> = serde_json::from_slice(&message(&mut self.0).await?)?;
        answer.result.ok_or_else(|| io::Error::other(answer.error.to_string()))
    }
}

/// Appends a text frame. Its mask is zero, which leaves the text as it is.
pub(super) fn frame(frames: &mut Vec<u8>, text: &[u8]) {
    frames.push(FINAL | TEXT);
    match (u8::try_from(text.len()), u16::try_from(text.len())) {
        (Ok(length @ ..126), _) => frames.push(MASKED | length),
        (_, Ok(length)) => frames.extend([MASKED | 126].into_iter().chain(length.to_be_bytes())),
        _ => frames.extend([MASKED | 127].into_iter().chain((text.len() as u64).to_be_bytes())),
    }
    frames.extend([0; 4]);
    frames.extend_from_slice(text);
}

/// Reads the frames of one message. Pings get no answer: any request keeps a connection alive.
pub(super) async fn message(reader: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut message = Vec::new();
    loop {
        let [first, second] = reader.read_u16().await?.to_be_bytes();
        let length = match second {
            126 => u64::from(reader.read_u16().await?),
            127 => reader.read_u64().await?,
            short => u64::from(short),
        };
        let before = message.len();
        if (&mut *reader).take(length).read_to_end(&mut message).await? as u64 != length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        match first & 0x0f {
            CLOSE => return Err(io::Error::other("the node closed the connection")),
            control if control > CLOSE => message.truncate(before),
            _ if first & FINAL != 0 => return Ok(message),
            _ => {}
        }
    }
}
