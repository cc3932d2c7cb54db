//! Tests writes, reads and watches, through the command line, gRPC and HTTP.

pub(crate) mod contracts;
mod feeds;
mod grpc;
mod guides;
mod habits;
mod headers;
pub(crate) mod http;
mod http_answers;
pub(crate) mod imitations;
mod imports;
mod lists;
mod lost_rights;
mod many_clients;
mod narrow_readers;
pub(crate) mod outcomes;
pub(crate) mod proxy;
mod readers;
mod reads;
mod recipes;
mod records;
mod scripts;
pub(crate) mod sql;
pub(crate) mod verified;
mod watch;
mod web;
mod who;
mod writer;
