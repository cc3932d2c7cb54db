//! The client API: gRPC, and HTTP with JSON on the same port.
//!
//! `service` lists the gRPC methods, and `http` lists the HTTP routes. Most of the other modules
//! implement those methods.

pub(crate) mod access;
pub(crate) mod access_log;
pub(crate) mod activity;
pub(crate) mod admitted;
pub(crate) mod auth;
pub(crate) mod blocks;
pub(crate) mod budget;
pub(crate) mod certificate;
pub(crate) mod chain;
mod changes;
pub(crate) mod connections;
pub(crate) mod contracts;
pub(crate) mod delivery;
pub(crate) mod errors;
pub(crate) mod expiring;
pub(crate) mod headers;
pub(crate) mod health;
pub(crate) mod hosts;
pub(crate) mod http;
pub(crate) mod lists;
pub(crate) mod members;
pub(crate) mod outcomes;
pub(crate) mod pace;
pub(crate) mod pages;
mod proofs;
pub(crate) mod raise_proposals;
pub(crate) mod reads;
pub(crate) mod receipts;
pub(crate) mod rules;
pub(crate) mod server;
pub(crate) mod server_tls;
pub(crate) mod service;
pub(crate) mod serving;
pub(crate) mod signed;
pub(crate) mod slow_reads;
pub(crate) mod state;
pub(crate) mod status;
pub(crate) mod submit;
pub(crate) mod tls;
pub(crate) mod tls_setup;
pub(crate) mod topics;
pub(crate) mod waiting;
pub(crate) mod web;
