//! Calls any route by gRPC, gRPC-web or HTTP, and keeps all bytes of the answer.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http_body_util::{BodyExt, Full};
use prost::Message;
use prost::bytes::Bytes;
use std::io::{Read, Write};
use std::net::TcpStream;
use support::harness::TIME_LIMIT;
use tonic::codegen::http::{HeaderMap, Request};
use tonic::transport::Endpoint;
use tower_service::Service;

/// Stored only outside the narrow reader's range.
pub(super) const MARKER: &str = "MarkerOfAnotherOrganisation";

/// The headers, the body and the trailers of an answer.
#[derive(Default)]
pub(super) struct Heard(Vec<u8>);

impl Heard {
    pub(super) fn has(&self, text: &str) -> bool {
        memchr::memmem::find(&self.0, text.as_bytes()).is_some()
    }

    /// Whether the answer has `text` as it is, in hex or in base64.
    pub(super) fn shows(&self, text: &str) -> bool {
        let base64 =
            (0..3).map(|skipped| STANDARD.encode(&text[skipped..][..(text.len() - skipped) / 3 * 3]));
        let mut forms = base64.chain([text.to_owned(), hex::encode(text), hex::encode_upper(text)]);
        forms.any(|form| self.has(&form))
    }

    /// The gRPC status if there is one, and otherwise the HTTP status. A stream that was cut off has
    /// the status of success.
    pub(super) fn status(&self) -> u16 {
        let text = String::from_utf8_lossy(&self.0);
        let rest =
            text.split_once("grpc-status:").or(text.split_once("HTTP/1.0")).map_or("0", |(_, rest)| rest);
        rest.split_whitespace().next().unwrap().parse().unwrap()
    }

    /// The answer for people. gRPC escapes the spaces of a message.
    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.0).replace("%20", " ")
    }

    fn add(&mut self, headers: &HeaderMap) {
        for (name, value) in headers {
            self.0.extend([name.as_ref(), &b": "[..], value.as_bytes(), b"\r\n"].concat());
        }
    }
}

/// Sends `request`, such as `GET /`. Stops listening at the marker, since a stream has no end.
pub(super) fn http(address: &str, token: &str, request: &str, kind: &str, body: &[u8]) -> Heard {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIME_LIMIT)).unwrap();
    // The answers of HTTP/1.0 have no chunks, which could split the marker.
    let headers = format!("Authorization: {token}\r\nContent-Type: {kind}\r\nContent-Length: {}", body.len());
    stream
        .write_all(&[format!("{request} HTTP/1.0\r\n{headers}\r\n\r\n").as_bytes(), body].concat())
        .unwrap();
    let (mut heard, mut piece) = (Heard::default(), [0; 4_096]);
    while !heard.shows(MARKER)
        && let length @ 1.. = stream.read(&mut piece).unwrap()
    {
        heard.0.extend(&piece[..length]);
    }
    heard
}

/// Calls `method` by gRPC, and by gRPC-web.
pub(super) async fn grpc(address: &str, token: &str, method: &str, message: &[u8]) -> [Heard; 2] {
    let body = [&[0], &u32::try_from(message.len()).unwrap().to_be_bytes()[..], message].concat();
    let path = format!("/quorate.v1.Ledger/{method}");
    let web = http(address, token, &format!("POST {path}"), "application/grpc-web", &body);
    let mut channel = Endpoint::from_shared(format!("http://{address}")).unwrap().connect().await.unwrap();
    let request =
        Request::post(path).header("content-type", "application/grpc").header("authorization", token);
    let request = request.body(tonic::body::Body::new(Full::new(Bytes::from(body)))).unwrap();
    std::future::poll_fn(|context| channel.poll_ready(context)).await.unwrap();
    let ((head, mut body), mut heard) = (channel.call(request).await.unwrap().into_parts(), Heard::default());
    heard.add(&head.headers);
    while !heard.shows(MARKER)
        && let Some(frame) = tokio::time::timeout(TIME_LIMIT, body.frame()).await.unwrap()
    {
        let frame = frame.unwrap();
        heard.0.extend(frame.data_ref().into_iter().flatten());
        frame.trailers_ref().into_iter().for_each(|trailers| heard.add(trailers));
    }
    [heard, web]
}

/// The names of all gRPC methods, from the compiled proto file.
pub(super) fn methods() -> Vec<String> {
    #[derive(Message)]
    struct Files(#[prost(message, repeated, tag = "1")] Vec<File>);
    #[derive(Message)]
    struct File(#[prost(message, repeated, tag = "6")] Vec<Methods>);
    #[derive(Message)]
    struct Methods(#[prost(message, repeated, tag = "2")] Vec<Method>);
    #[derive(Message)]
    struct Method(#[prost(string, tag = "1")] String);
    let services = Files::decode(quorate_api::DESCRIPTORS).unwrap().0.into_iter().flat_map(|file| file.0);
    services.flat_map(|service| service.0).map(|method| method.0).collect()
}
