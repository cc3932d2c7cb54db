//! JSON Schemas of all documents that `-o json` writes, and of the file that `tx submit` reads.
//! Later versions of the program may add fields to a `v1` document, but never remove or change a
//! field.

use serde_json::{Map, Value, json};

/// Names and types of fields. A field whose name ends in `?` may be missing. [`fragment`] defines
/// the types.
type Fields = &'static [(&'static str, &'static str)];

const WRITTEN: Fields = &[
    ("txid", "hash"),
    ("outcome", "string"),
    ("height", "integer"),
    ("index", "integer"),
    ("block_time", "time"),
    ("signers", "integers"),
    ("outputs", "objects"),
    ("output?", "bytes"),
    ("reason?", "string"),
    ("operation?", "integer"),
];
const EXPIRY: Fields = &[
    ("txid", "hash"),
    ("outcome", "string"),
    ("valid_until", "time"),
    ("height", "integer"),
    ("block_time", "time"),
    ("signers", "integers"),
    ("ledger", "hash"),
];
/// The fields of a state proof. A proof for a key has `key` and `value`. A proof for a lock has
/// `name` and `lease`.
const STATE: Fields = &[
    ("key?", "bytes"),
    ("value?", "any"),
    ("name?", "bytes"),
    ("lease?", "proof"),
    ("height", "integer"),
    ("block_time", "time"),
    ("signers", "integers"),
    ("ledger", "hash"),
];
const BLOCK: Fields = &[
    ("height", "integer"),
    ("hash", "hash"),
    ("parent", "hash"),
    ("time", "time"),
    ("transactions_root", "hash"),
    ("results_root", "hash"),
    ("state_root", "hash"),
    ("batch_digest", "hash"),
    ("epoch", "integer"),
    ("signers", "strings"),
    ("certified", "boolean"),
    ("transactions", "objects"),
];
const GENESIS: Fields = &[
    ("name", "string"),
    ("ledger", "hash"),
    ("created", "time"),
    ("n", "integer"),
    ("f", "integer"),
    ("quorum", "integer"),
    ("crash_only", "boolean"),
    ("arithmetic", "string"),
    ("members", "objects"),
    ("clients", "integer"),
    ("operators", "objects"),
    ("approvals", "integer"),
    ("registry", "string"),
];
const CHANGE: Fields = &[
    ("proposal", "hash"),
    ("height", "integer"),
    ("change", "string"),
    ("arithmetic", "string"),
    ("joiner?", "any"),
    ("approvals", "any"),
    ("approvals_needed", "integer"),
    ("effective_from", "any"),
];
/// The access rights of a key as of a given block.
const RIGHTS: Fields = &[
    ("key", "string"),
    ("name", "any"),
    ("state", "string"),
    ("may_write", "boolean"),
    ("may_read", "boolean"),
    ("changed", "any"),
    ("ends", "any"),
    ("first", "any"),
    ("newest", "any"),
    ("registry", "string"),
    ("height", "integer"),
    ("block_time", "time"),
];
/// The client that signed a transaction, and that client's name. The name is null if the ledger
/// does not record one.
const SENDER: Fields = &[("sender?", "string"), ("sender_name?", "any")];
const LOCAL: Fields = &[("height", "integer"), ("consistency", "string")];
/// The fields of a list. `more` says whether the list continues. To continue a list of keys or
/// topics, the user passes `next` to `--after`. For topic entries and blocks, the option is
/// `--from`.
const LIST: Fields =
    &[("height", "integer"), ("consistency", "string"), ("more", "boolean"), ("next", "any")];

/// The name and fields of each document. Each document has two lists of fields, so that it can
/// combine a shared list, such as `LIST`, with its own fields.
const DOCUMENTS: &[(&str, Fields, Fields)] = &[
    (
        "access.change",
        &[
            ("proposal", "any"),
            ("height", "integer"),
            ("change", "string"),
            ("approvals", "any"),
            ("approvals_needed", "integer"),
            ("effective_from", "any"),
        ],
        &[
            ("clients?", "integer"),
            ("skipped?", "integer"),
            ("proposals?", "strings"),
            ("remaining_keys?", "strings"),
        ],
    ),
    ("client.list", &[("height", "integer"), ("registry", "string"), ("clients", "objects")], &[]),
    ("client.rotate", &[("key", "string"), ("height", "integer"), ("replaced", "string")], &[]),
    ("client.show", RIGHTS, &[("signers", "integers")]),
    ("rights.show", RIGHTS, &[("verified", "boolean"), ("ledger", "hash")]),
    ("rights.verify", RIGHTS, &[("valid", "boolean"), ("signed_by", "strings"), ("ledger", "hash")]),
    (
        "operator.list",
        &[
            ("height", "integer"),
            ("approvals_needed", "integer"),
            ("registry", "string"),
            ("view_timeout_ms", "integer"),
            ("view_timeout_max_ms", "integer"),
            ("operators", "objects"),
            ("proposals", "objects"),
        ],
        &[],
    ),
    (
        "app.get",
        &[("application", "string"), ("key", "bytes"), ("value", "bytes"), ("height", "integer")],
        &[("block_time", "time"), ("signers", "integer")],
    ),
    ("block.list", &[("blocks", "objects")], &[("more", "boolean"), ("next", "any")]),
    (
        "backup.create",
        &[
            ("backup", "string"),
            ("ledger", "hash"),
            ("height", "integer"),
            ("had", "integer"),
            ("new", "integer"),
            ("missing", "integer"),
            ("checkpoint", "integer"),
            ("epoch", "integer"),
            ("header", "hash"),
            ("seconds", "number"),
        ],
        &[],
    ),
    ("backup.restore", &[("dir", "string"), ("store", "string"), ("height", "integer")], &[]),
    ("block.show", BLOCK, &[]),
    ("block.watch", BLOCK, &[]),
    (
        "error",
        &[("code", "string"), ("what", "string"), ("why", "string"), ("fix", "strings"), ("exit", "integer")],
        &[("txid?", "hash")],
    ),
    (
        "explain",
        &[("code", "string"), ("what", "string"), ("why", "string"), ("fix", "string"), ("exit", "integer")],
        &[],
    ),
    ("expiry.show", EXPIRY, &[("verified", "boolean")]),
    ("expiry.verify", EXPIRY, &[("valid", "boolean"), ("signed_by", "strings")]),
    ("explain.list", &[("codes", "objects")], &[]),
    ("genesis.check", GENESIS, &[("valid", "boolean"), ("warnings", "strings")]),
    ("genesis.hash", &[("ledger", "hash")], &[]),
    ("genesis.new", GENESIS, &[("file", "string"), ("warnings", "strings")]),
    ("genesis.show", GENESIS, &[]),
    (
        "health",
        &[("healthy", "boolean"), ("nodes", "objects")],
        &[("commit?", "object"), ("agreement?", "object")],
    ),
    (
        "history",
        &[("writes", "objects"), ("complete_from", "integer"), ("next", "any")],
        &[("key?", "bytes"), ("topic?", "bytes")],
    ),
    ("key.new", &[("role", "string"), ("public", "string"), ("files", "strings")], &[]),
    ("key.show", &[("public", "string"), ("hex", "hash")], &[]),
    ("kv.cas", WRITTEN, &[]),
    ("kv.delete", WRITTEN, &[]),
    (
        "kv.get",
        LOCAL,
        &[
            ("key", "bytes"),
            ("value", "bytes"),
            ("revision", "string"),
            ("block_time", "time"),
            ("proof", "proof"),
        ],
    ),
    ("kv.list", LIST, &[("entries", "objects")]),
    ("kv.put", WRITTEN, &[]),
    (
        "kv.watch",
        &[
            ("event", "string"),
            ("key", "bytes"),
            ("value", "any"),
            ("revision", "any"),
            ("height", "integer"),
            ("txid", "any"),
        ],
        SENDER,
    ),
    (
        "lease.show",
        &[
            ("name", "string"),
            ("about", "bytes"),
            ("fence", "string"),
            ("sender", "string"),
            ("expires", "time"),
        ],
        &[("sender_name", "any")],
    ),
    ("member.approve", CHANGE, &[]),
    (
        "member.list",
        &[
            ("epoch", "integer"),
            ("height", "integer"),
            ("faults", "integer"),
            ("arithmetic", "string"),
            ("approvals_needed", "integer"),
            ("members", "objects"),
            ("epoch_ends_after", "any"),
            ("evidence?", "string"),
            ("proposals", "objects"),
        ],
        &[],
    ),
    ("member.propose", CHANGE, &[]),
    ("member.ready", &[("ready", "string"), ("height", "integer")], &[]),
    ("member.withdraw", &[("proposal", "hash"), ("height", "integer")], &[]),
    ("node.init", &[("dir", "string"), ("store", "string")], &[]),
    (
        "node.recover",
        &[("step", "string"), ("store", "string")],
        &[("dir?", "string"), ("height?", "integer"), ("effective_from?", "integer"), ("epoch?", "integer")],
    ),
    (
        "receipt.show",
        WRITTEN,
        &[
            ("verified", "boolean"),
            ("ledger", "hash"),
            ("links", "integer"),
            ("certificate_height", "integer"),
            ("operations", "any"),
            ("sender", "string"),
            ("sender_name", "any"),
        ],
    ),
    (
        "debug.replay",
        &[
            ("inputs", "integer"),
            ("signatures", "integer"),
            ("member", "integer"),
            ("view", "integer"),
            ("executed", "integer"),
            ("cut_bytes", "integer"),
        ],
        &[],
    ),
    ("debug.show", &[("member", "integer"), ("started_ms", "integer"), ("inputs", "objects")], &[]),
    (
        "receipt.verify",
        WRITTEN,
        &[
            ("valid", "boolean"),
            ("signed_by", "strings"),
            ("ledger", "hash"),
            ("sender", "string"),
            ("sender_name", "any"),
        ],
    ),
    (
        "verify",
        &[
            ("valid", "boolean"),
            ("ledger", "hash"),
            ("blocks", "integer"),
            ("pruned", "integer"),
            ("certified", "integer"),
            ("head", "hash"),
            ("transactions", "integer"),
            ("certificates", "integer"),
            ("signatures", "integer"),
            ("fewest_signatures", "integer"),
            ("signers", "strings"),
            ("state", "string"),
            ("removed_clients", "any"),
            ("replayed", "boolean"),
            ("torn_bytes", "integer"),
            ("seconds", "number"),
            ("cpu_seconds", "number"),
        ],
        &[],
    ),
    ("state.show", STATE, &[("verified", "boolean")]),
    ("state.verify", STATE, &[("valid", "boolean"), ("signed_by", "strings")]),
    ("rules.approve", &[("approval", "string"), ("version", "integer"), ("until_ms", "integer")], &[]),
    ("rules.raise", &[("application", "string"), ("version", "integer"), ("height", "integer")], &[]),
    ("rules.show", &[("ledger", "hash"), ("rules", "objects")], &[]),
    ("verify.compare", &[("equal", "boolean"), ("blocks", "integer"), ("state", "string")], &[]),
    ("schema.list", &[("names", "strings")], &[]),
    (
        "status",
        &[
            ("ledger", "hash"),
            ("name", "string"),
            ("arithmetic", "string"),
            ("crash_only", "boolean"),
            ("present", "integer"),
            ("verdict", "string"),
            ("nodes", "objects"),
        ],
        &[("registry?", "any"), ("spare_operator_keys?", "any")],
    ),
    (
        "why",
        &[
            ("ledger", "hash"),
            ("commits", "string"),
            ("verdict", "string"),
            ("present", "integer"),
            ("arithmetic", "string"),
            ("findings", "objects"),
        ],
        &[],
    ),
    (
        "testnet.chaos",
        &[
            ("seed", "integer"),
            ("events", "objects"),
            ("acknowledged", "integer"),
            ("unknown", "integer"),
            ("longest_wait_ms", "integer"),
            ("checks", "strings"),
        ],
        &[],
    ),
    (
        "testnet.new",
        &[
            ("dir", "string"),
            ("name", "string"),
            ("ledger", "hash"),
            ("arithmetic", "string"),
            ("endpoints", "strings"),
        ],
        &[],
    ),
    ("testnet.status", &[("dir", "string"), ("nodes", "objects"), ("links", "objects")], &[]),
    ("topic.append", WRITTEN, &[]),
    ("topic.list", LIST, &[("topics", "objects")]),
    (
        "topic.watch",
        &[
            ("topic", "bytes"),
            ("index", "integer"),
            ("entry", "bytes"),
            ("txid", "hash"),
            ("height", "integer"),
        ],
        SENDER,
    ),
    ("topic.read", LIST, &[("topic", "bytes"), ("entries", "objects")]),
    (
        "tx.bench",
        &[
            ("n", "integer"),
            ("f", "integer"),
            ("quorum", "integer"),
            ("clients", "integer"),
            ("keys", "integer"),
            ("size", "integer"),
            ("loop", "string"),
            ("seconds", "number"),
            ("committed", "integer"),
            ("others", "integer"),
            ("reasons", "object"),
            ("throughput", "number"),
            ("blocks", "integer"),
            ("latency_ms", "object"),
            ("replica_cpu_seconds_per_1000_txs", "number"),
        ],
        &[("floor?", "object"), ("reads", "any")],
    ),
    ("tx.cancel", WRITTEN, &[]),
    (
        "tx.dry-run",
        &[
            ("txid", "hash"),
            ("session", "string"),
            ("number", "integer"),
            ("valid_until", "time"),
            ("hex", "string"),
        ],
        &[],
    ),
    (
        "tx.show",
        WRITTEN,
        &[
            ("sender", "string"),
            ("session", "string"),
            ("number", "integer"),
            ("valid_until", "time"),
            ("app", "string"),
            ("operations", "any"),
            ("sender_name", "any"),
        ],
    ),
    ("tls.add", &[("files", "strings"), ("hosts", "strings"), ("expires", "time")], &[]),
    ("tls.new", &[("files", "strings"), ("hosts", "strings"), ("expires", "time")], &[]),
    ("tx.status", WRITTEN, SENDER),
    ("tx.submit", WRITTEN, &[]),
    (
        "version",
        &[
            ("version", "string"),
            ("format", "integer"),
            ("os", "string"),
            ("arch", "string"),
            ("mutants", "boolean"),
            ("commit", "string"),
        ],
        &[],
    ),
];

fn fragment(kind: &str) -> Value {
    match kind {
        "hash" => json!({ "type": "string", "pattern": "^[0-9a-f]{64}$" }),
        "time" => json!({ "type": "string", "format": "date-time" }),
        "bytes" => json!({
            "description": "text if it is UTF-8, else {\"hex\": ...}",
            "oneOf": [{ "type": "string" }, { "type": "object", "required": ["hex"] }],
        }),
        "integers" => json!({ "type": "array", "items": { "type": "integer" } }),
        "strings" => json!({ "type": "array", "items": { "type": "string" } }),
        "objects" => json!({ "type": "array", "items": { "type": "object" } }),
        "proof" => json!({ "type": ["object", "null"] }),
        "any" => json!(true),
        plain => json!({ "type": plain }),
    }
}

fn document_schema(name: &str, fields: impl Iterator<Item = &'static (&'static str, &'static str)>) -> Value {
    let mut properties = Map::new();
    let mut required = vec!["schema".to_owned()];
    properties.insert("schema".to_owned(), json!({ "const": format!("quorate.{name}.v1") }));
    for (field, kind) in fields {
        let optional = field.ends_with('?');
        let field = field.trim_end_matches('?').to_owned();
        if !optional {
            required.push(field.clone());
        }
        properties.insert(field, fragment(kind));
    }
    json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": format!("quorate.{name}.v1"),
        "type": "object",
        "properties": properties,
        "required": required,
    })
}

/// The schema of the file that `tx submit` reads.
fn transaction_schema() -> Value {
    let bytes = fragment("bytes");
    let operation = |name: &str, fields: &[&str]| {
        let form = |field: &str| {
            if field == "lasts-ms" { json!({ "type": "integer", "minimum": 1 }) } else { bytes.clone() }
        };
        let properties: Map<String, Value> =
            fields.iter().map(|field| ((*field).to_owned(), form(field))).collect();
        json!({
            "type": "object", "additionalProperties": false, "required": [name],
            "properties": { name: { "type": "object", "additionalProperties": false, "properties": properties,
                "required": fields.iter().filter(|field| **field != "expect").collect::<Vec<_>>() } },
        })
    };
    json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "transaction file",
        "description": "the operations of one transaction: either all take effect or none. If a `cas` \
                        operation has no `expect` field, it succeeds only if the key is not set",
        "type": "object",
        "additionalProperties": false,
        "required": ["operations"],
        "properties": { "operations": { "type": "array", "items": { "oneOf": [
            operation("put", &["key", "value"]),
            operation("put-if-absent", &["key", "value"]),
            operation("get", &["key"]),
            operation("delete", &["key"]),
            operation("cas", &["key", "expect", "value"]),
            operation("append", &["topic", "entry"]),
            operation("guard", &["name", "fence"]),
            operation("holds", &["name"]),
            operation("expire", &["key", "lasts-ms"]),
        ] } } },
    })
}

/// The names of all schemas.
pub(crate) fn names() -> Vec<String> {
    let documents = DOCUMENTS.iter().map(|(name, ..)| (*name).to_owned());
    documents.chain(["transaction".to_owned()]).collect()
}

/// Looks up the schema called `name`. The prefix `quorate.` and the suffix `.v1` are optional.
pub(crate) fn find(name: &str) -> Option<Value> {
    let name = name.trim_start_matches("quorate.").trim_end_matches(".v1");
    if name == "transaction" {
        return Some(transaction_schema());
    }
    let (name, shared, own) = DOCUMENTS.iter().find(|(known, ..)| *known == name)?;
    Some(document_schema(name, shared.iter().chain(own.iter())))
}
