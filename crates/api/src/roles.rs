//! Converts roles and grants to and from their messages.

use crate::v1;
use quorate_types::roles::{Budget, Grant, KeyRange, Rights, Role};

/// The message for `role`.
pub fn role_to(role: &Role) -> v1::AccessRole {
    let grant_to = |Grant { app, range, rights }: &Grant| v1::Grant {
        app: app.clone(),
        from: range.from.clone(),
        to: range.to.clone(),
        read: rights.reads(),
        write: rights.writes(),
    };
    v1::AccessRole {
        name: role.name.clone(),
        budget: role.budget.limit(),
        grants: role.grants.iter().map(grant_to).collect(),
    }
}

/// The role that a gateway claims. `None` if no ledger could hold one of its grants.
pub fn role_from(role: v1::AccessRole) -> Option<Role> {
    let grant_from = |v1::Grant { app, from, to, read, write }| {
        let rights = match (read, write) {
            (true, false) => Rights::Read,
            (false, true) => Rights::Write,
            (true, true) => Rights::ReadWrite,
            (false, false) => return None,
        };
        let lengths = [app.as_ref().map_or(0, String::len), from.len(), to.as_ref().map_or(0, Vec::len)];
        let fits = lengths.into_iter().all(|length| u16::try_from(length).is_ok());
        fits.then_some(Grant { app, range: KeyRange { from, to }, rights })
    };
    let grants = role.grants.into_iter().map(grant_from).collect::<Option<_>>()?;
    Some(Role::new(role.name, role.budget.map_or(Budget::UNLIMITED, Budget), grants))
}
