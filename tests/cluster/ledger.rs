//! Tests writes, reads and watches, through the command line, gRPC and HTTP.

mod grpc;
mod guides;
pub(crate) mod http;
mod http_answers;
pub(crate) mod imitations;
mod lost_rights;
mod many_clients;
pub(crate) mod outcomes;
mod readers;
mod reads;
mod recipes;
mod scripts;
mod watch;
mod who;
