//! The calls that read roles, budgets and applications.

use crate::{Request, marked, proven};
use quorate_client::roles::{Grant, Role};
use quorate_client::{Client, Error, public_key_from_text};
use serde_json::{Value, json};

fn role(role: &Role) -> Value {
    let grant = |Grant { app, range, rights }: &Grant| {
        let (from, to) = (hex::encode(&range.from), range.to.as_ref().map(hex::encode));
        json!([app, from, to, rights.reads(), rights.writes()])
    };
    json!([role.name, role.budget.limit(), Vec::from_iter(role.grants.iter().map(grant))])
}

pub(crate) async fn call(client: &Client, request: &Request) -> Result<Value, Error> {
    let (access, name) = (client.access(), request.args.first().and_then(Value::as_str).unwrap_or_default());
    Ok(match request.call.as_str() {
        "rights" => {
            let rights = access.client_rights(public_key_from_text(name).expect("a key")).await?;
            let allowance = rights.allowance.as_ref();
            let gist = json!({
                "client": hex::encode(rights.client.0),
                "roles": Vec::from_iter(rights.roles.iter().map(role)),
                "budget": allowance.map(|one| one.budget.0),
                "used": allowance.map_or(0, |one| one.usage.bytes()),
                "exhausted": allowance.is_some_and(quorate_client::roles::Allowance::is_exhausted),
            });
            proven(gist, rights)
        }
        "roles" => {
            let roles = access.roles().await?;
            marked(Vec::from_iter(roles.iter().map(role)), &roles, access.unproven())
        }
        "role" => json!({ "gist": role(&access.role(name).await?) }),
        "holders" => {
            let holders = access.holders(name).await?;
            json!({ "gist": Vec::from_iter(holders.iter().map(|one| hex::encode(one.key.0))) })
        }
        "applications" => json!({ "gist": access.applications().await? }),
        _ => json!({ "gist": access.settings().await?.default_budget.limit() }),
    })
}
