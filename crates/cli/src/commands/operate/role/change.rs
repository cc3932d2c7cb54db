//! The commands that propose changes of roles.

use super::{Holders, Scope};
use crate::commands::operate::access::keys;
use crate::context::Context;
use crate::escape::shell_word;
use crate::failure::{Failure, Result};
use crate::governance::council::Council;
use crate::governance::roles::outlook::{listed, wider};
use crate::governance::roles::{Right, arguments};
use crate::names::word;
use quorate_types::ErrorCode;
use quorate_types::roles::{Budget, DEFAULT, Grant, LedgerChange, RoleRefusal};
use std::collections::BTreeSet;

fn show(role: &str) -> String {
    format!("see its grants: quorate role show {}", shell_word(role.as_bytes()))
}

fn removals(role: &str, grants: Vec<Grant>) -> Vec<LedgerChange> {
    grants.into_iter().map(|grant| LedgerChange::RemoveGrant { role: role.to_owned(), grant }).collect()
}

pub(super) async fn allow(context: &Context, role: &str, verb: &str, scope: Scope) -> Result {
    let council = Council::meet(context).await?;
    let right = scope.right(verb, &council.client.trust().genesis().app)?;
    let add = |grant| LedgerChange::AddGrant { role: role.to_owned(), grant };
    council.decide_on_roles(right.grants.into_iter().map(add).collect()).await
}

pub(super) async fn revoke(
    context: &Context,
    role: &str,
    (verb, scope): (&str, Scope),
    keep_wider: bool,
) -> Result {
    let council = Council::meet(context).await?;
    let right = scope.right(verb, &council.client.trust().genesis().app)?;
    let grants = council.access().role(role).await?.grants;
    let (removed, kept): (Vec<_>, Vec<_>) =
        grants.into_iter().partition(|grant| right.grants.contains(grant));
    let (wider, refused) = (wider(&kept, &right), Failure::new(ErrorCode::ChangeRefused));
    if !wider.is_empty() && (removed.is_empty() || !keep_wider) {
        let mut failure = refused
            .what(format!("nothing is revoked: role {} would still {}", word(role), right.text()))
            .why(format!("it may also {}, and roles only add rights", listed(&wider)));
        let stated = wider.iter().find_map(|wider: &Right| wider.permission.as_ref());
        failure = failure.fix(format!(
            "allow what the role should keep, and revoke the wider grant: quorate role revoke {} {}",
            shell_word(role.as_bytes()),
            stated.map_or_else(|| super::ALL.to_owned(), arguments)
        ));
        return Err(match removed.is_empty() {
            true => failure,
            false => failure.fix("or remove only the narrower grant: add --keep-wider"),
        });
    }
    if removed.is_empty() {
        return Err(refused
            .what(format!("role {} has no grant to {}", word(role), right.text()))
            .why("a grant is revoked exactly as it was allowed")
            .fix(show(role)));
    }
    council.decide_on_roles(removals(role, removed)).await
}

pub(super) async fn revoke_all(context: &Context, role: &str, scope: &Scope) -> Result {
    if scope.is_given() {
        return Err(Failure::input(
            "all takes no range and no application",
            "it removes every grant of the role",
        )
        .fix("leave them out, or name one right, such as: write 'PREFIX*'"));
    }
    let council = Council::meet(context).await?;
    let grants = council.access().role(role).await?.grants;
    if grants.is_empty() {
        return Err(Failure::new(ErrorCode::ChangeRefused)
            .what(format!("role {} has no grants", word(role)))
            .why("they are revoked already, or the name is mistyped")
            .fix("list the roles: quorate role list"));
    }
    council.decide_on_roles(removals(role, grants)).await
}

pub(super) async fn give_or_take(context: &Context, holders: &Holders, gives: bool) -> Result {
    let (context, role) = (&holders.wait.onto(context), &holders.role);
    if role == DEFAULT {
        return Err(Failure::new(ErrorCode::ChangeRefused)
            .why(RoleRefusal::DefaultRole.to_string())
            .fix(show(role)));
    }
    let council = Council::meet(context).await?;
    let (mut seen, mut changes) = (BTreeSet::new(), Vec::new());
    for text in &holders.clients {
        let client = keys::client_or_operator(context, council.access(), &council.operators, text).await?;
        let role = role.clone();
        changes.extend(seen.insert(client).then_some(match gives {
            true => LedgerChange::GiveRole { role, client },
            false => LedgerChange::TakeRole { role, client },
        }));
    }
    council.decide_on_roles(changes).await
}

pub(super) async fn budget(context: &Context, role: String, budget: Budget) -> Result {
    Council::meet(context).await?.decide_on_roles(vec![LedgerChange::SetBudget { role, budget }]).await
}
