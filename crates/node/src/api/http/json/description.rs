//! Completes the OpenAPI document with what the layers around the routes can answer, and with
//! the meaning of common statuses.

use super::problem;
use crate::api::auth::Demand;
use crate::api::serving::PROBES;
use utoipa::openapi::security::{ApiKey, ApiKeyValue, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{Content, OpenApi, Ref, RefOr, ResponseBuilder};

const TOKEN: &str = "token";

/// OpenAPI demands a description of each response. These apply where a route gives none.
const MEANINGS: [(&str, &str); 6] = [
    ("200", "success"),
    ("400", "the request is malformed"),
    ("404", "there is no such item"),
    ("410", "this node no longer keeps the state of the list: begin it again"),
    ("415", "the body is not declared as JSON"),
    ("503", "this node cannot serve the request now"),
];

pub(super) fn complete(description: &mut OpenApi) {
    let how = "Only a private ledger needs it. In a query of a contract, it names the sender. `quorate key token` prints the whole header.";
    let scheme = SecurityScheme::ApiKey(ApiKey::Header(ApiKeyValue::with_description("authorization", how)));
    description.components.get_or_insert_default().add_security_scheme(TOKEN, scheme);
    let refusal = |why: &str| {
        let content = Content::new(Some(Ref::from_schema_name("Problem")));
        ResponseBuilder::new().description(why).content(problem::TYPE, content).build().into()
    };
    for (path, item) in &mut description.paths.paths {
        for operation in item.get.iter_mut().chain(&mut item.post) {
            let responses = &mut operation.responses.responses;
            for (status, meaning) in MEANINGS {
                if let Some(RefOr::T(response)) = responses.get_mut(status)
                    && response.description.is_empty()
                {
                    response.description = meaning.to_owned();
                }
            }
            if !PROBES.contains(&path.as_str()) {
                let why = "the node listens on a loopback address, and the request names another host";
                responses.insert("403".to_owned(), refusal(why));
            }
            let or = match Demand::of(path) {
                Demand::Nothing => continue,
                Demand::Registration => "",
                Demand::WhatIsAsked => ", or the client's roles lack the right to read what it asks for",
                Demand::Everything => ", or the client's roles lack the right to read all applications",
            };
            let why = format!("the ledger is private, and the request has no valid access token{or}");
            responses.entry("401".to_owned()).or_insert_with(|| refusal(&why));
            // The empty requirement makes the token optional.
            let token = SecurityRequirement::new(TOKEN, Vec::<String>::new());
            operation.security = Some(vec![SecurityRequirement::default(), token]);
        }
    }
}
