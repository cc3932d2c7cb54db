//! What a caller needs for each route of a private ledger (A14). A route that is not listed here needs
//! the right to read everything.

/// What a route demands of its callers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Demand {
    /// Nothing, not even an access token.
    Nothing,
    /// A registered key.
    Registration,
    /// The rights that the handler passes to [`Reader::needs`](super::Reader::needs). If it answers
    /// without doing so, the caller needs the right to read everything.
    WhatIsAsked,
    /// The right to read everything.
    Everything,
}

/// The routes that submit transactions tell an unregistered sender only that it is not registered.
/// However, they return the receipt of a registered sender's transaction to anyone who resends its
/// signed bytes: clients retry that way, and send no token.
const PUBLIC: [&str; 13] = [
    "/livez",
    "/readyz",
    "/metrics",
    "/v1/status",
    "/v1/openapi.json",
    "/v1/tx",
    "/quorate.v1.Ledger/SubmitStream",
    "/quorate.v1.Ledger/SubmitAndWait",
    "/quorate.v1.Ledger/GetMark",
    "/quorate.v1.Ledger/GetStatus",
    "/quorate.v1.Ledger/GetHandovers",
    "/quorate.v1.Ledger/GetMembers",
    "/quorate.v1.Ledger/GetReady",
];
/// Path prefixes of further public routes: the gRPC services for health and reflection, and the
/// explanations of error codes.
const PUBLIC_BEGINNINGS: [&str; 2] = ["/grpc.", "/v1/errors/"];

/// These routes show the ledger's own records, hashes and votes, but no application's data. A name
/// follows each path that ends with a slash. A query checks the right to call by itself.
const FOR_REGISTERED: [&str; 21] = [
    "/v1/genesis",
    "/v1/members",
    "/v1/clients",
    "/v1/clients/",
    "/v1/operators",
    "/v1/applications",
    "/v1/contracts",
    "/v1/query/",
    "/v1/roles",
    "/v1/roles/",
    "/v1/rights/",
    "/quorate.v1.Ledger/GetGenesis",
    "/quorate.v1.Ledger/GetAccess",
    "/quorate.v1.Ledger/GetHeaders",
    "/quorate.v1.Ledger/RelayMark",
    "/quorate.v1.Ledger/GetWaits",
    "/quorate.v1.Ledger/GetActivity",
    "/quorate.v1.Ledger/DeclareRules",
    "/quorate.v1.Ledger/PutRaiseProposal",
    "/quorate.v1.Ledger/GetRaiseProposals",
    "/quorate.v1.Ledger/QueryContract",
];

const BY_REQUEST: [&str; 16] = [
    "/v1/kv",
    "/v1/kv/",
    "/v1/topics",
    "/v1/topics/",
    "/v1/leases",
    "/v1/leases/",
    "/v1/app",
    "/v1/app/",
    "/v1/proof/",
    "/v1/tx/",
    "/quorate.v1.Ledger/ReadLocal",
    "/quorate.v1.Ledger/ReadList",
    "/quorate.v1.Ledger/ReadPages",
    "/quorate.v1.Ledger/ReadSigned",
    "/quorate.v1.Ledger/ProveState",
    "/quorate.v1.Ledger/GetOutcome",
];

impl Demand {
    /// What the route of `path` demands. Slashes in a key or name must be percent-encoded.
    pub(crate) fn of(path: &str) -> Self {
        let before_name = path.rfind('/').map_or(path, |last| &path[..=last]);
        let is_in = |routes: &[&str]| routes.contains(&path) || routes.contains(&before_name);
        if is_public(path) {
            Self::Nothing
        } else if is_in(&BY_REQUEST) {
            Self::WhatIsAsked
        } else if is_in(&FOR_REGISTERED) {
            Self::Registration
        } else {
            Self::Everything
        }
    }
}

/// Whether `path` is public. A public path reveals nothing of the ledger's content, so it needs no
/// access token.
pub(crate) fn is_public(path: &str) -> bool {
    PUBLIC.contains(&path) || PUBLIC_BEGINNINGS.iter().any(|beginning| path.starts_with(beginning))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unlisted_route_demands_everything() {
        for (path, demand) in [
            ("/v1/tx", Demand::Nothing),
            ("/v1/tx/00", Demand::WhatIsAsked),
            ("/v1/kv/a%2Fb", Demand::WhatIsAsked),
            ("/v1/roles/acme", Demand::Registration),
            ("/v1/roles/acme/history", Demand::Everything),
            ("/v1/genesis/state", Demand::Everything),
            ("/v1/blocks/1", Demand::Everything),
            ("/v1/new", Demand::Everything),
            ("/quorate.v1.Ledger/GetAccess", Demand::Registration),
            ("/quorate.v1.Ledger/GetAccessLog", Demand::Everything),
        ] {
            assert_eq!(Demand::of(path), demand, "{path}");
        }
    }
}
