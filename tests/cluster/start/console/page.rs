//! Asks a console as its page does, without a browser.

use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD, Engine};
use prost::Message;
use quorate_api::v1;
use serde_json::{Value, json};
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command};
use support::harness::{Place, TIME_LIMIT, signal, until};
use tonic::{Code, Status};

const GRPC_WEB: &str = "application/grpc-web+proto";

/// A process that serves a console. It gets Ctrl-C when this value is dropped.
pub(super) struct Page {
    process: Child,
    /// What the process has printed.
    pub(super) document: Value,
    pub(super) host: String,
    pub(super) secret: String,
}

pub(super) struct Answer {
    pub(super) status: u16,
    /// The status line and the headers.
    pub(super) head: String,
    pub(super) body: Vec<u8>,
}

impl Answer {
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        field(&self.head, name)
    }

    pub(super) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {}", self.head))
    }
}

fn framed(message: &impl Message) -> Vec<u8> {
    let length = u32::try_from(message.encoded_len()).unwrap();
    [&[0][..], &length.to_be_bytes(), &message.encode_to_vec()].concat()
}

fn field<'t>(lines: &'t str, name: &str) -> Option<&'t str> {
    lines.lines().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(':')?.trim()))
}

impl Page {
    /// Runs `command`, which must have the option `-o json`.
    pub(super) fn open(place: &Place, mut command: Command) -> Self {
        let printed = place.path("console.json");
        let process = command.arg("-q").stdout(File::create(&printed).unwrap()).spawn().unwrap();
        let mut page = Self { process, document: Value::Null, host: String::new(), secret: String::new() };
        until("the console prints its address", || {
            assert_eq!(page.process.try_wait().unwrap(), None);
            page.document = serde_json::from_slice(&std::fs::read(&printed).unwrap()).unwrap_or_default();
            page.document.is_object()
        });
        let address = page.document["url"].as_str().unwrap().strip_prefix("http://").unwrap();
        let (host, secret) = address.split_once("/#").unwrap();
        (page.host, page.secret) = (host.to_owned(), secret.to_owned());
        page
    }

    /// Sends a request with exactly these `headers`. `route` is a method and a path.
    fn begin(&self, route: &str, headers: &[(&str, &str)], body: &[u8]) -> TcpStream {
        let mut stream = TcpStream::connect(&self.host).unwrap();
        stream.set_read_timeout(Some(TIME_LIMIT)).unwrap();
        let headers: String = headers.iter().flat_map(|(name, value)| [name, ": ", value, "\r\n"]).collect();
        // An answer to HTTP/1.0 has no chunks.
        let head = format!("{route} HTTP/1.0\r\n{headers}content-length: {}\r\n\r\n", body.len());
        stream.write_all(&[head.as_bytes(), body].concat()).unwrap();
        stream
    }

    /// Like [`Page::begin`], but waits for the whole answer.
    pub(super) fn send_with(&self, route: &str, headers: &[(&str, &str)], body: &[u8]) -> Answer {
        let (mut stream, mut whole) = (self.begin(route, headers, body), Vec::new());
        stream.read_to_end(&mut whole).unwrap();
        let end = whole.windows(4).position(|bytes| bytes == b"\r\n\r\n").unwrap();
        let head = String::from_utf8(whole[..end].to_vec()).unwrap();
        Answer { status: head[9..12].parse().unwrap(), head, body: whole.split_off(end + 4) }
    }

    pub(super) fn send(&self, route: &str, body: &[u8]) -> Answer {
        let kind = if route.contains("/gateways/") { GRPC_WEB } else { "application/json" };
        let origin = format!("http://{}", self.host);
        let headers = [
            ("host", &*self.host),
            ("origin", &origin),
            ("x-quorate-secret", &self.secret),
            ("content-type", kind),
        ];
        self.send_with(route, &headers, body)
    }

    pub(super) fn get(&self, path: &str) -> Value {
        let answer = self.send(&format!("GET {path}"), b"");
        assert_eq!(answer.status, 200, "{}", answer.json());
        answer.json()
    }

    /// Returns the first answer of `/api/cluster` that meets `condition`.
    pub(super) fn sees(&self, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
        let mut cluster = Value::Null;
        until(what, || {
            cluster = self.get("/api/cluster?after=0");
            condition(&cluster)
        });
        cluster
    }

    pub(super) fn try_control(&self, action: &str, replica: usize) -> Answer {
        self.send("POST /api/testnet", json!({ "do": action, "replica": replica }).to_string().as_bytes())
    }

    /// Returns the state of the replicas after the control.
    pub(super) fn control(&self, action: &str, replica: usize) -> Value {
        let answer = self.try_control(action, replica);
        assert_eq!(answer.status, 200, "{}", answer.json());
        answer.json()["replicas"].take()
    }

    pub(super) fn relay(&self, gateway: usize, method: &str, request: &impl Message) -> Answer {
        self.send(&format!("POST /api/gateways/{gateway}/quorate.v1.Ledger/{method}"), &framed(request))
    }

    /// Subscribes to the blocks of `gateway`. Returns the rest of the answer after the first two.
    pub(super) fn subscribe(&self, gateway: usize) -> impl Read {
        let route = format!("POST /api/gateways/{gateway}/quorate.v1.Ledger/Subscribe");
        let headers = [("host", &*self.host), ("x-quorate-secret", &self.secret), ("content-type", GRPC_WEB)];
        let request = v1::SubscribeRequest { from_height: 1, without_outputs: false };
        let mut answer = BufReader::new(self.begin(&route, &headers, &framed(&request)));
        assert!(answer.by_ref().lines().any(|line| line.unwrap().is_empty()));
        for height in 1..=2 {
            let mut prefix = [0; 5];
            answer.read_exact(&mut prefix).unwrap();
            let mut block = vec![0; u32::from_be_bytes(prefix[1..].try_into().unwrap()) as usize];
            answer.read_exact(&mut block).unwrap();
            assert_eq!(v1::Block::decode(&block[..]).unwrap().header.unwrap().height, height);
        }
        answer
    }

    /// A gRPC-web call with one answer.
    pub(super) fn call<T: Message + Default>(
        &self,
        gateway: usize,
        method: &str,
        request: &impl Message,
    ) -> Result<T, Status> {
        let answer = self.relay(gateway, method, request);
        assert_eq!(answer.status, 200, "{}", answer.head);
        let (mut rest, mut message, mut fields) = (&answer.body[..], None, answer.head.clone());
        while let [flags, a, b, c, d, tail @ ..] = rest {
            let (frame, next) = tail.split_at(u32::from_be_bytes([*a, *b, *c, *d]) as usize);
            match flags {
                0 => assert!(message.replace(T::decode(frame).unwrap()).is_none(), "two answers"),
                _ => fields = String::from_utf8(frame.to_vec()).unwrap(),
            }
            rest = next;
        }
        match Code::from_bytes(field(&fields, "grpc-status").unwrap().as_bytes()) {
            Code::Ok => Ok(message.unwrap()),
            code => {
                let message = field(&fields, "grpc-message").unwrap().replace("%20", " ");
                let details = BASE64_STANDARD_NO_PAD
                    .decode(field(&fields, "grpc-status-details-bin").unwrap_or_default());
                Err(Status::with_details(code, message, details.unwrap().into()))
            }
        }
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        if self.process.try_wait().unwrap().is_none() {
            signal(&self.process, "-INT");
            let status = self.process.wait().unwrap();
            assert!(status.success() || std::thread::panicking(), "{status}");
        }
    }
}

/// Decodes a message in an answer of `/api/cluster`. Null is the empty message.
pub(super) fn decoded<T: Message + Default>(text: &Value) -> T {
    T::decode(&BASE64_STANDARD.decode(text.as_str().unwrap_or_default()).unwrap()[..]).unwrap()
}

/// The field `name` of each object in `list`.
pub(super) fn column(list: &Value, name: &str) -> Value {
    list.as_array().into_iter().flatten().map(|object| object[name].clone()).collect()
}
