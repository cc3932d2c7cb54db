//! Tests what a web page can ask of a node: gRPC-web if `api.origins` lists it, and nothing else.

use crate::ledger::http::ask;
use crate::ledger::readers::ALONE;
use prost::Message;
use quorate_api::v1;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use support::harness::{Net, Place, until};

const PAGE: &str = "Origin: https://app.example\r\n";
const WEB: &str = "Content-Type: application/grpc-web+proto\r\n";
const PREFLIGHT: &str = "Access-Control-Request-Method: POST\r\n";

/// Starts a testnet whose first node takes gRPC-web from `PAGE`, and writes an access log.
pub(super) fn testnet<'p>(place: &'p Place, options: &[&str]) -> Net<'p> {
    let net = place.new_testnet(options);
    let path = net.dir().join("node0/quorate.toml");
    let keys = "[api]\norigins = [\"https://app.example\"]\naccess-log = \"access.jsonl\"\n";
    std::fs::write(&path, std::fs::read_to_string(&path).unwrap().replace("[api]\n", keys)).unwrap();
    net.up();
    net
}

/// An answer whose head has arrived.
struct Answer {
    head: String,
    body: BufReader<TcpStream>,
}

/// Uses HTTP/1.0, whose answers have no chunks.
fn call(net: &Net<'_>, verb: &str, method: &str, headers: &[&str], message: &impl Message) -> Answer {
    let length = u32::try_from(message.encoded_len()).unwrap();
    let body = [&[0], &length.to_be_bytes()[..], &message.encode_to_vec()].concat();
    let body = if verb == "POST" { body } else { Vec::new() };
    let (headers, length) = (headers.concat(), body.len());
    let head =
        format!("{verb} /quorate.v1.Ledger/{method} HTTP/1.0\r\n{headers}Content-Length: {length}\r\n\r\n");
    let mut stream = TcpStream::connect(net.api(0)).unwrap();
    stream.set_read_timeout(Some(support::harness::TIME_LIMIT)).unwrap();
    stream.write_all(&[head.as_bytes(), &body].concat()).unwrap();
    let (mut head, mut body) = (String::new(), BufReader::new(stream));
    while !head.ends_with("\r\n\r\n") {
        assert!(body.read_line(&mut head).unwrap() > 0, "{head}");
    }
    Answer { head: head.to_lowercase(), body }
}

impl Answer {
    fn has(&self, parts: &[&str]) {
        assert!(parts.iter().all(|part| self.head.contains(part)), "{parts:?}: {}", self.head);
    }

    /// Checks that the node refuses with `status`, and lets no page read why.
    fn refuses(mut self, status: u16, why: &str) {
        let mut body = String::new();
        self.body.read_line(&mut body).unwrap();
        self.has(&[&format!("http/1.0 {status}")]);
        assert!(body.contains(why), "{body}");
        assert!(status != 403 || !self.head.contains("access-control"), "{}", self.head);
    }

    /// The next frame: whether it has the trailers, and its content.
    fn frame(&mut self) -> (bool, Vec<u8>) {
        let mut head = [0; 5];
        self.body.read_exact(&mut head).unwrap();
        let mut content = vec![0; u32::from_be_bytes(head[1..].try_into().unwrap()) as usize];
        self.body.read_exact(&mut content).unwrap();
        (head[0] == 0x80, content)
    }

    /// The rest of the answer: its messages, and its trailers.
    fn rest(mut self) -> (Vec<Vec<u8>>, String) {
        let mut messages = Vec::new();
        loop {
            match self.frame() {
                (false, message) => messages.push(message),
                (true, trailers) => return (messages, String::from_utf8(trailers).unwrap()),
            }
        }
    }
}

#[test]
fn a_node_takes_neither_grpc_web_nor_grpc_over_http_1_by_default() {
    let place = Place::new();
    let net = place.testnet(&ALONE);
    let status = |verb, headers: &[&str]| call(&net, verb, "GetStatus", headers, &());
    status("POST", &["Content-Type: application/grpc\r\n"]).refuses(505, "gRPC needs HTTP/2");
    status("POST", &[WEB, PAGE]).refuses(403, "api.origins");
    status("POST", &[WEB]).refuses(403, "api.origins");
    status("OPTIONS", &[PREFLIGHT, PAGE]).refuses(403, "api.origins");
    assert!(ask(&net.api(0), "GET /", "").body.contains("`quorate console`"));
}

#[test]
fn a_listed_page_reads_a_private_ledger_while_its_token_holds() {
    let place = Place::new();
    let net = testnet(&place, &[&ALONE[..], &["--private"]].concat());
    let printed =
        |arguments: &[&str]| String::from_utf8(net.run(arguments).stdout).unwrap().trim().to_owned();
    let as_operator = |arguments: &[&str]| net.json(&[arguments, &["--key", "keys/operator.pem"]].concat());
    as_operator(&["client", "add", "shop", &printed(&["key", "new", "--out", "shop.pem"])]);
    let token = printed(&["key", "token", "--key", "shop.pem"]) + "\r\n";
    std::fs::write(net.dir().join("large"), vec![b'v'; 200_000]).unwrap();
    let height = net.json(&["kv", "put", "k", "--file", "large"])["height"].as_u64().unwrap();
    let asked = v1::GetBlockRequest { height, without_outputs: false };
    let block = |verb, headers: &[&str]| call(&net, verb, "GetBlock", headers, &asked);
    let allowed = "access-control-allow-origin: https://app.example\r\n";

    block("OPTIONS", &[PREFLIGHT, PAGE]).has(&[
        " 204 ",
        allowed,
        "allow-headers: authorization, content-type",
    ]);
    for method in ["GetBlock", "GetHeaders", "GetActivity"] {
        let answer = call(&net, "POST", method, &[WEB, PAGE], &());
        answer.has(&[allowed, "grpc-status: 16\r\n", "expose-headers: grpc-status, grpc-message"]);
        answer.has(&[", grpc-status-details-bin\r\n", "\r\ngrpc-status-details-bin: "]);
    }
    let answer = block("POST", &[WEB, PAGE, &token, "Accept: application/grpc-web-text\r\n"]);
    answer.has(&[" 200 ", allowed, "content-type: application/grpc-web+proto"]);
    let (messages, trailers) = answer.rest();
    assert_eq!(v1::Block::decode(&messages[0][..]).unwrap().header.unwrap().height, height);
    assert!(messages.len() == 1 && messages[0].len() > 200_000 && trailers.contains("grpc-status:0"));

    for other in ["https://app.example.org", "http://app.example", "https://app.example:8443", "null"] {
        let other = format!("Origin: {other}\r\n");
        block("OPTIONS", &[PREFLIGHT, &other]).refuses(403, "does not list");
        block("POST", &[WEB, &other, &token]).refuses(403, "does not list");
    }
    block("POST", &[WEB, PAGE, &token, "Host: app.example\r\n"]).refuses(403, "use the IP address");
    block("POST", &["Content-Type: application/grpc\r\n", PAGE, &token]).refuses(505, "HTTP/2");
    block("POST", &["Content-Type: application/grpc-web-text\r\n", PAGE, &token]).refuses(415, "binary");

    // The check of the token ends a stream with trailers, which must reach the page too.
    let mut stream = call(&net, "POST", "Subscribe", &[WEB, PAGE, &token], &v1::SubscribeRequest::default());
    assert!(!stream.frame().0);
    as_operator(&["client", "remove", "shop"]);
    let (_, trailers) = stream.rest();
    assert!(trailers.contains("grpc-status:16"), "{trailers}");

    let log = || std::fs::read_to_string(net.dir().join("node0/access.jsonl")).unwrap();
    let lines =
        |parts: &[&str]| log().lines().filter(|line| parts.iter().all(|part| line.contains(part))).count();
    until("the log has the calls", || lines(&["\"Subscribe\"", "\"shop\""]) == 1 && lines(&["\"403\""]) == 9);
    assert_eq!(lines(&["\"GetBlock\"", "\"shop\"", "\"Ok\""]), 1);
    assert_eq!(lines(&["\"GetActivity\"", "refused-token"]), 1);
    assert_eq!(lines(&["\"204\""]), 0, "a preflight reads nothing");
}
