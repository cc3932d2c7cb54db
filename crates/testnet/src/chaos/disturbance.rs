//! A disturbance is a fault that a chaos run injects into one replica. This module defines the
//! disturbances and checks whether they had an effect.

use crate::control::{Reply, Request};
use crate::links::{Counts, Rule};
use std::fmt;

/// The ways to disturb a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// The replica is killed with SIGKILL, and started again.
    Killed,
    /// The replica is paused with SIGSTOP, and later resumed.
    Frozen,
    /// No packets pass between the replica and the others.
    Alone,
    /// The replica receives no packets, but can still send.
    Deaf,
    /// The replica receives packets, but its outgoing packets are dropped.
    Mute,
    /// Packets from and to the replica are delayed.
    Late,
    /// Some packets from and to the replica are lost.
    Lossy,
    /// Some packets from and to the replica arrive twice.
    Doubled,
    /// The replica's outgoing links are throttled to a few bytes per second.
    Thin,
}

impl Kind {
    /// Every kind.
    pub const ALL: &'static [Self] = &[
        Self::Killed,
        Self::Frozen,
        Self::Alone,
        Self::Deaf,
        Self::Mute,
        Self::Late,
        Self::Lossy,
        Self::Doubled,
        Self::Thin,
    ];

    /// The word for this kind in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Killed => "killed",
            Self::Frozen => "frozen",
            Self::Alone => "alone",
            Self::Deaf => "deaf",
            Self::Mute => "mute",
            Self::Late => "late",
            Self::Lossy => "lossy",
            Self::Doubled => "doubled",
            Self::Thin => "thin",
        }
    }
}

/// A fault to inject into one replica. A network fault applies `rule` to each (sender, receiver)
/// pair in `directions`.
#[derive(Clone, Debug, PartialEq)]
pub struct Disturbance {
    /// The index of the replica.
    pub node: usize,
    /// What happens to the replica.
    pub kind: Kind,
    rule: Rule,
    directions: Vec<(usize, usize)>,
}

impl Disturbance {
    pub(super) fn draw(node: usize, count: usize, random: &mut fastrand::Rng) -> Self {
        let kind = Kind::ALL[random.usize(0..Kind::ALL.len())];
        Self::of(kind, node, count, random)
    }

    pub(super) fn of(kind: Kind, node: usize, count: usize, random: &mut fastrand::Rng) -> Self {
        let others = || (0..count).filter(move |other| *other != node);
        let inward = || others().map(move |other| (other, node));
        let outward = || others().map(move |other| (node, other));
        let cut = Rule { cut: true, ..Rule::default() };
        let (rule, directions) = match kind {
            Kind::Killed | Kind::Frozen => (Rule::default(), Vec::new()),
            Kind::Alone => (cut, inward().chain(outward()).collect()),
            Kind::Deaf => (cut, inward().collect()),
            Kind::Mute => (cut, outward().collect()),
            Kind::Late => {
                let (delay_ms, jitter_ms) = (random.u64(10..300), random.u64(0..100));
                (Rule { delay_ms, jitter_ms, ..Rule::default() }, inward().chain(outward()).collect())
            }
            Kind::Lossy => {
                let loss_percent = f64::from(random.u32(2..40));
                (Rule { loss_percent, ..Rule::default() }, inward().chain(outward()).collect())
            }
            Kind::Doubled => {
                let duplicate_percent = f64::from(random.u32(5..60));
                let rule = Rule { duplicate_percent, jitter_ms: random.u64(0..50), ..Rule::default() };
                (rule, inward().chain(outward()).collect())
            }
            Kind::Thin => {
                (Rule { rate: random.u64(20_000..200_000), ..Rule::default() }, outward().collect())
            }
        };
        Self { node, kind, rule, directions }
    }

    /// A disturbance never makes a link faster than `usual`.
    pub(super) fn begin(&self, usual: Rule) -> Vec<Request> {
        let rule = Rule {
            delay_ms: usual.delay_ms.saturating_add(self.rule.delay_ms),
            rate: [usual.rate, self.rule.rate].into_iter().filter(|rate| *rate > 0).min().unwrap_or(0),
            ..self.rule
        };
        let signal = |signal: &str| vec![Request::Signal { node: self.node, signal: signal.to_owned() }];
        match self.kind {
            Kind::Killed => signal("KILL"),
            Kind::Frozen => signal("STOP"),
            _ => vec![Request::Link { directions: self.directions.clone(), rule }],
        }
    }

    pub(super) fn end(&self, usual: Rule) -> Vec<Request> {
        match self.kind {
            Kind::Killed => vec![Request::Start { node: self.node }],
            Kind::Frozen => vec![Request::Signal { node: self.node, signal: "CONT".to_owned() }],
            _ => vec![Request::Link { directions: self.directions.clone(), rule: usual }],
        }
    }

    /// Describes the disturbance's effect, and returns `true` with the text if it had any effect.
    /// Compares two status reports on the testnet: `before` was taken before the disturbance began,
    /// and `during` just before it ended.
    pub(super) fn effect(&self, before: &Reply, during: &Reply) -> (String, bool) {
        let state = during.nodes.get(self.node).map(|node| node.state.clone()).unwrap_or_default();
        match self.kind {
            Kind::Killed => (format!("its process was {state}"), state == "down"),
            Kind::Frozen => (format!("its process was {state}"), state == "paused"),
            Kind::Alone | Kind::Deaf | Kind::Mute | Kind::Lossy => {
                let lost = self.grown(before, during, |counts| counts.lost);
                (format!("{lost} packets were lost"), lost > 0)
            }
            Kind::Late | Kind::Thin => {
                let held = self.grown(before, during, |counts| counts.held + counts.lost);
                (format!("{held} packets were delayed"), held > 0)
            }
            Kind::Doubled => {
                let doubled = self.grown(before, during, |counts| counts.doubled);
                (format!("{doubled} packets were sent twice"), doubled > 0)
            }
        }
    }

    /// How much `counter` grew on the disturbed links. `before` holds the counts from before the
    /// disturbance, and `during` holds the counts taken while it lasted.
    fn grown(&self, before: &Reply, during: &Reply, counter: fn(&Counts) -> u64) -> u64 {
        let sum = |reply: &Reply| -> u64 {
            let affected = reply.links.iter().filter(|link| self.directions.contains(&(link.from, link.to)));
            affected.map(|link| counter(&link.counts)).sum()
        };
        sum(during).saturating_sub(sum(before))
    }
}

impl fmt::Display for Disturbance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Rule { delay_ms, jitter_ms, loss_percent, duplicate_percent, rate, .. } = self.rule;
        write!(f, "node{} {}", self.node, self.kind.name())?;
        match self.kind {
            Kind::Late => write!(f, " by {delay_ms} to {} ms", delay_ms + jitter_ms),
            Kind::Lossy => write!(f, ", {loss_percent} %"),
            Kind::Doubled => write!(f, ", {duplicate_percent} %"),
            Kind::Thin => write!(f, ", {rate} bytes per second"),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
