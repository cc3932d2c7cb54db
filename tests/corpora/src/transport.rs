//! Fuzz targets for three formats: receipts in protobuf, the node's configuration, and the preface,
//! which is the first message on a connection between replicas.

use crate::decoders::canonical;
use crate::memory::bounded;
use crate::receipt::check_verified;
use prost::Message;
use quorate_api::{receipt_from, receipt_to, v1};
use quorate_network::Preface;
use quorate_node::FileConfig;
use quorate_proof::Receipt;
use std::path::Path;

/// Decodes `bytes` as a `Preface`, which opens a connection between peers. `bytes` does not include
/// the length prefix.
pub fn preface(bytes: &[u8]) {
    canonical(bytes, Preface::from_bytes, |preface| preface.to_bytes().split_off(4));
}

/// Decodes `bytes` as a receipt in the API's protobuf encoding.
pub fn wire(bytes: &[u8]) {
    let read = |bytes: &[u8]| v1::Receipt::decode(bytes).ok().and_then(|wire| receipt_from(wire).ok());
    let Some(receipt) = bounded(bytes, read) else { return };
    assert_eq!(read(&to_wire(&receipt)).as_ref(), Some(&receipt), "the encoding keeps the receipt");
    check_verified(&receipt);
}

/// Encodes a receipt in the protobuf encoding of the API.
pub(crate) fn to_wire(receipt: &Receipt) -> Vec<u8> {
    receipt_to(receipt).encode_to_vec()
}

/// Parses `bytes` as a configuration file. Anything after a zero byte sets environment variables,
/// with one `NAME=value` per line.
pub fn config(bytes: &[u8]) {
    let mut parts = bytes.splitn(2, |byte| *byte == 0);
    let mut text = || std::str::from_utf8(parts.next().unwrap_or_default());
    let (Ok(file), Ok(environment)) = (text(), text()) else { return };
    let variables = environment
        .lines()
        .filter_map(|line| line.split_once('='))
        .map(|(name, value)| (name.to_owned(), value.to_owned()));
    let read = || FileConfig::from_text(Path::new("node/quorate.toml"), file, variables.clone());
    let first = read();
    if let Err(error) = &first {
        assert!(!error.to_string().is_empty(), "an error has a message");
    }
    assert_eq!(first.ok(), read().ok(), "the same text gives the same configuration");
}
