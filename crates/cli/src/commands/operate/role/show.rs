//! Shows roles: all, one, or those of a client.

use crate::budget;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::governance::documents::GrantDocument;
use crate::governance::note_source;
use crate::governance::roles::Right;
use crate::governance::roles::outlook::{NOT_PRIVATE, OPEN};
use crate::lookalikes::look;
use crate::names::word;
use crate::pages::Consistency;
use crate::schema::{Document, Unproven};
use quorate_client::{AccessSettings, ClientKey, ClientRights};
use quorate_crypto::public_key_to_text;
use quorate_types::roles::{Budget, DEFAULT, Grant, Role};
use quorate_types::{ErrorCode, RegistryMode};
use serde::Serialize;
use utoipa::ToSchema;

pub(super) const ROLE_LIST: Document<RoleList> = Document::new("role.list");
pub(super) const ROLE_SHOW: Document<RoleShown> = Document::new("role.show");

#[derive(Serialize, ToSchema)]
pub(super) struct RoleList {
    height: u64,
    registry: &'static str,
    roles: Vec<RoleDocument>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, nullable = false)]
    unproven: Option<Unproven>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct RoleShown {
    #[serde(flatten)]
    role: RoleDocument,
    height: u64,
    registry: &'static str,
    /// Null for the role `default`, which every key has.
    #[schema(required)]
    holders: Option<Vec<Holder>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, nullable = false)]
    unproven: Option<Unproven>,
}

#[derive(Serialize, ToSchema)]
struct Holder {
    name: String,
    /// The client's newest key.
    key: String,
    /// The client's first key, to which the role belongs.
    first: String,
}

#[derive(Serialize, ToSchema)]
struct RoleDocument {
    name: String,
    /// In bytes per day. Null if unlimited.
    #[schema(required)]
    budget: Option<u64>,
    grants: Vec<GrantDocument>,
}

fn document(role: &Role) -> RoleDocument {
    let grants = Right::all_of(&role.grants).iter().map(Right::document).collect();
    RoleDocument { name: role.name.clone(), budget: role.budget.limit(), grants }
}

#[derive(Serialize, ToSchema)]
pub(in crate::commands::operate) struct ClientRoles {
    roles: Vec<RoleDocument>,
    /// In bytes per day. Null if unlimited.
    #[schema(required)]
    budget: Option<u64>,
    /// How many bytes count against the budget.
    #[schema(required)]
    used: Option<u64>,
}

impl ClientRoles {
    pub(in crate::commands::operate) fn of(client: &ClientRights) -> Self {
        Self {
            roles: client.roles.iter().map(document).collect(),
            budget: client.allowance.map(|allowance| allowance.budget.0),
            used: client.allowance.map(|allowance| allowance.usage.bytes()),
        }
    }
}

/// What `role` allows, or the word "nothing".
fn rights(role: &Role) -> Vec<String> {
    let rights: Vec<_> = Right::all_of(&role.grants).iter().map(Right::text).collect();
    if rights.is_empty() { vec!["nothing".to_owned()] } else { rights }
}

/// Puts `label` before the first of `values`, and aligns the others.
fn field(label: &str, values: Vec<String>) -> impl Iterator<Item = String> {
    let labels = std::iter::once(label).chain(std::iter::repeat(""));
    labels.zip(values).map(|(label, value)| format!("  {label:<8} {value}"))
}

pub(super) async fn list(context: &Context, consistency: &Consistency) -> Result {
    let client = context.client(None).await?;
    let access = consistency.access(&client);
    let (roles, height) = access.role_listing().await.map_err(|error| consistency.failure(error))?;
    let settings = access.since(height).settings().await?;
    let document = ROLE_LIST.of(&RoleList {
        height,
        registry: settings.registry.name(),
        roles: roles.iter().map(document).collect(),
        unproven: note_source(context, consistency, height),
    });
    let row = |role: &Role| vec![word(&role.name), budget::per_day(role.budget), rights(role).join(", ")];
    context.output.table(
        &document,
        "roles",
        &["ROLE", "BUDGET", "MAY"],
        &roles.iter().map(row).collect::<Vec<_>>(),
    );
    if let Some(default) = roles.iter().find(|role| role.name == DEFAULT) {
        warn(context, &settings, default, roles.len() > 1);
    }
    Ok(())
}

/// Says what keeps the roles from limiting clients as they seem to.
fn warn(context: &Context, settings: &AccessSettings, default: &Role, has_others: bool) {
    let allows = |grant| default.grants.iter().any(|held| held.covers(&grant));
    let everything =
        "the role default lets every key do everything; to narrow it: quorate role revoke default all";
    for (applies, warning) in [
        (has_others && allows(Grant::EVERYTHING), everything),
        (settings.registry != RegistryMode::Private && !allows(Grant::READ_EVERYTHING), NOT_PRIVATE),
        (settings.registry == RegistryMode::Open && default.budget != Budget::UNLIMITED, OPEN),
    ] {
        if applies {
            context.output.note(format!("warning: {warning}"));
        }
    }
}

pub(super) async fn one(context: &Context, name: &str, consistency: &Consistency) -> Result {
    let client = context.client(None).await?;
    let access = consistency.access(&client);
    let (role, mut holders, height) =
        access.role_with_holders(name).await.map_err(|error| consistency.failure(error))?;
    let access = access.since(height);
    let (settings, default) = tokio::try_join!(access.settings(), access.role(DEFAULT))?;
    let is_default = name == DEFAULT;
    if !is_default && holders.is_empty() && role == Role::unchanged(name) {
        return Err(Failure::new(ErrorCode::NotFound)
            .what(format!("role {} has no grants, no budget and no holders", word(name)))
            .why("it is unused, or its name is mistyped")
            .fix("list the roles: quorate role list"));
    }
    holders.sort_by_cached_key(|holder| look(&holder.name));
    // Roles belong to a client's first key, but people know the client by its newest.
    let key = |holder: &ClientKey| {
        public_key_to_text(&holder.record.as_ref().map_or(holder.key, |record| record.newest))
    };
    let entry = |holder: &ClientKey| Holder {
        name: holder.name.clone(),
        key: key(holder),
        first: public_key_to_text(&holder.key),
    };
    let document = ROLE_SHOW.of(&RoleShown {
        role: document(&role),
        height,
        registry: settings.registry.name(),
        holders: (!is_default).then(|| holders.iter().map(entry).collect()),
        unproven: note_source(context, consistency, height),
    });
    context.output.data(&document, || {
        let named = |holder: &ClientKey| format!("{}  {}", word(&holder.name), key(holder)).trim().to_owned();
        let held = match holders.is_empty() {
            true => vec![if is_default { "every key" } else { "nobody" }.to_owned()],
            false => holders.iter().map(named).collect(),
        };
        let fields =
            [("may", rights(&role)), ("budget", vec![budget::per_day(role.budget)]), ("held by", held)];
        let lines = fields.into_iter().flat_map(|(label, values)| field(label, values));
        std::iter::once(format!("role {}", word(name))).chain(lines).collect::<Vec<_>>().join("\n")
    });
    warn(context, &settings, &default, !is_default);
    Ok(())
}

/// A client's roles, budget and use as lines of text. `None` if the client has only the role
/// `default` and operators have not limited that.
pub(in crate::commands::operate) fn of_client(client: &ClientRights) -> Option<Vec<String>> {
    if client.roles == [Role::unchanged(DEFAULT)] {
        return None;
    }
    let of_role = |role: &Role| {
        let name = word(&role.name);
        Right::all_of(&role.grants).into_iter().map(move |right| format!("{} (role {name})", right.text()))
    };
    let mut rights: Vec<_> = client.roles.iter().flat_map(of_role).collect();
    rights.extend(rights.is_empty().then(|| "nothing".to_owned()));
    let budget = client.allowance.map_or_else(
        || "unlimited".to_owned(),
        |allowance| {
            let (budget, used) =
                (budget::per_day(allowance.budget), budget::rounded(allowance.usage.bytes()));
            match allowance.usage.wait_ms(allowance.budget) {
                None => "zero, so this key can send no transaction to an application".to_owned(),
                Some(0) => format!("{budget}, {used} used"),
                Some(ms) => {
                    format!("{budget}, {used} used: exhausted for {} more minutes", ms.div_ceil(60_000))
                }
            }
        },
    );
    let roles = crate::names::words(client.roles.iter().map(|role| role.name.as_str()));
    let fields = [("roles", vec![roles]), ("may", rights), ("budget", vec![budget])];
    Some(fields.into_iter().flat_map(|(label, values)| field(label, values)).collect())
}
