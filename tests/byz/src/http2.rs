//! Encodes just enough HTTP/2 (RFC 9113) to play a faulty client that sends requests but never
//! reads the responses. An HTTP/2 library cannot play this client, because it always reads them.

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("a frame has only a few hundred bytes").to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// The connection preface and empty SETTINGS.
pub(crate) fn connection_preface() -> Vec<u8> {
    [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(SETTINGS, 0, 0, &[])].concat()
}

/// Encodes a header field as a "literal without indexing" (RFC 7541, 6.2.2). Does not use Huffman
/// coding.
fn field(name: &str, value: &str) -> Vec<u8> {
    let text = |text: &str| {
        let length = u8::try_from(text.len()).expect("a header field must have fewer than 256 bytes");
        assert!(length < 127, "the length fits into one byte");
        [&[length], text.as_bytes()].concat()
    };
    [vec![0], text(name), text(value)].concat()
}

/// Encodes all frames of a unary gRPC call. `number` is the call's zero-based index on its
/// connection.
pub(crate) fn call(path: &str, number: u32, message: &[u8]) -> Vec<u8> {
    let stream = 2 * number + 1;
    let fields = [
        field(":method", "POST"),
        field(":scheme", "http"),
        field(":path", path),
        field(":authority", "quorate"),
        field("content-type", "application/grpc"),
        field("te", "trailers"),
    ];
    let length = u32::try_from(message.len()).expect("a message has only a few hundred bytes").to_be_bytes();
    let body = [&[0], &length[..], message].concat();
    let headers = frame(HEADERS, END_HEADERS, stream, &fields.concat());
    [headers, frame(DATA, END_STREAM, stream, &body)].concat()
}
