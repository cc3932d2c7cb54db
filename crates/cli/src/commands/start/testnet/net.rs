//! `quorate testnet net`, `partition` and `heal`: disturb the links of a testnet that was started
//! with `--links`.

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::options::replica;
use quorate_testnet::Testnet;
use quorate_testnet::control::{Request, ask};
use quorate_testnet::links::{LinkState, Rule};
use quorate_types::ErrorCode;
use std::path::Path;
use std::time::Duration;

/// Directed links, each given as the indices of its sender and its receiver.
pub(crate) type Directions = Vec<(usize, usize)>;

/// Fails if the testnet was started without `--links`.
pub(super) fn need_links(dir: &Path) -> Result {
    if !ask(dir, &Request::Status)?.links.is_empty() {
        return Ok(());
    }
    Err(Failure::new(ErrorCode::Usage)
        .what("the links of this testnet cannot be disturbed")
        .why("the testnet was started without --links")
        .fix(format!(
            "restart the testnet: quorate testnet down {0}; quorate testnet up {0} --links",
            dir.display()
        )))
}

pub(super) fn set_rule(context: &Context, dir: &Path, node: usize, to: Option<usize>, rule: Rule) -> Result {
    let count = Testnet::load(dir)?.node.len();
    need_links(dir)?;
    let others = (0..count).filter(|other| *other != node);
    let directions: Directions = match to {
        Some(to) => vec![(node, to)],
        None => others.map(|to| (node, to)).collect(),
    };
    let reply = ask(dir, &Request::Link { directions: directions.clone(), rule })?;
    for link in reply.links.iter().filter(|link| directions.contains(&(link.from, link.to))) {
        context.output.note(describe(link));
    }
    Ok(())
}

pub(super) fn partition(context: &Context, dir: &Path, groups: &str, time: Option<Duration>) -> Result {
    let count = Testnet::load(dir)?.node.len();
    let directions = between(groups, count).map_err(|why| {
        Failure::new(ErrorCode::Usage)
            .what(format!("{groups:?} does not describe groups of replicas"))
            .why(why)
            .fix("write groups such as '0,1|2,3', or '0>1,2' for one direction")
    })?;
    need_links(dir)?;
    ask(dir, &Request::Link { directions, rule: Rule { cut: true, ..Rule::default() } })?;
    context.output.note(format!("cut: {groups}"));
    let Some(time) = time else { return Ok(()) };
    std::thread::sleep(time);
    heal(context, dir)
}

pub(super) fn heal(context: &Context, dir: &Path) -> Result {
    need_links(dir)?;
    ask(dir, &Request::Heal)?;
    context.output.note("healed");
    Ok(())
}

/// Parses groups of replicas, such as `0,1|2,3`, and returns the directed links between the groups.
/// If `|` separates the groups, the result has the links in both directions. If `>` does, it has
/// only the links from the left group to the right one.
pub(super) fn between(text: &str, count: usize) -> Result<Directions, String> {
    let group = |text: &str| -> Result<Vec<usize>, String> {
        let numbers = text.split(',').map(|number| match replica(number)? {
            number if number < count => Ok(number),
            number => Err(format!("there is no replica {number}; choose from 0 to {}", count - 1)),
        });
        numbers.collect()
    };
    let pairs = |from: &[usize], to: &[usize]| -> Directions {
        from.iter().flat_map(|from| to.iter().map(move |to| (*from, *to))).collect()
    };
    let mut directions = Directions::new();
    if let Some((left, right)) = text.split_once('>') {
        directions = pairs(&group(left)?, &group(right)?);
    } else {
        let groups: Vec<Vec<usize>> = text.split('|').map(group).collect::<Result<_, _>>()?;
        if groups.len() < 2 {
            return Err("there is only one group".to_owned());
        }
        for (at, one) in groups.iter().enumerate() {
            for other in &groups[at + 1..] {
                directions.extend(pairs(one, other));
                directions.extend(pairs(other, one));
            }
        }
    }
    match directions.iter().find(|(from, to)| from == to) {
        Some((twice, _)) => Err(format!("replica {twice} is in two groups")),
        None => Ok(directions),
    }
}

/// Describes the rule and the counters of `link` in one line.
pub(super) fn describe(link: &LinkState) -> String {
    let Rule { delay_ms, jitter_ms, loss_percent, duplicate_percent, rate, uplink, cut } = link.rule;
    let mut effects = Vec::new();
    if cut {
        effects.push("cut".to_owned());
    }
    if delay_ms > 0 || jitter_ms > 0 {
        effects.push(format!("delay {delay_ms} to {} ms", delay_ms + jitter_ms));
    }
    if loss_percent > 0.0 {
        effects.push(format!("{loss_percent} % lost"));
    }
    if duplicate_percent > 0.0 {
        effects.push(format!("{duplicate_percent} % sent twice"));
    }
    if rate > 0 {
        effects.push(format!("{rate} bytes per second{}", if uplink { " on a shared uplink" } else { "" }));
    }
    let effects = if effects.is_empty() { "undisturbed".to_owned() } else { effects.join(", ") };
    let counts = link.counts;
    format!("{} to {}: {effects}; {} packets passed, {} lost", link.from, link.to, counts.passed, counts.lost)
}

#[cfg(test)]
mod tests;
