//! The Python classes of transactions, blocks, proofs and outcomes.

use crate::convert::{Any, FromPy, ToPy, class, field, from_py, marked, new, not_a, record, to_py, variants};
use crate::failure::Failure;
use pyo3::prelude::*;
use pyo3::types::PyDict;
use quorate_client::sealed::{Disclosure, Opened};
use quorate_client::{
    Call, Change, Expiry, KeyProof, KeyRights, MerklePath, Outcome, PastWrite, ProvenLeaf, ProvenOutcome,
    ProvenState, Receipt, SparsePath, StateProof, VerifiedExpiry, VerifiedReceipt, WriteKind,
};
use quorate_crypto::sparse::Terminal;
use quorate_types::{
    BlockCertificate, CertificateKind, FailReason, Handover, Header, KeyRecord, Lease, Member, MemberSet,
    Operation, OperationOutput, RegistryMode, Seat, SignedTransaction, Transaction, TransactionResult,
    VoidReason,
};

variants! { Operation, "an operation such as Put('key', 'value')":
    "Put" { key, value } => (Self::Put { key, value }),
    "Delete" { key } => (Self::Delete { key }),
    "Get" { key } => (Self::Get { key }),
    "Cas" { key, expected, value } => (Self::Cas { key, expected, value }),
    "PutIfAbsent" { key, value } => (Self::PutIfAbsent { key, value }),
    "Append" { topic, entry } => (Self::Append { topic, entry }),
    "Acquire" { name, holder, lasts_ms, about } => (Self::Acquire { name, holder, lasts_ms, about }),
    "Release" { name, holder } => (Self::Release { name, holder }),
    "Guard" { name, fence } => (Self::Guard { name, fence }),
    "Holds" { name } => (Self::Holds { name }),
    "Expire" { key, lasts_ms } => (Self::Expire { key, lasts_ms }),
}

record!(Lease => "Lease" { fence, sender, holder, expires: expires_ms, about });
record!(Transaction => "Transaction" { ledger, sender, session, number, valid_until: valid_until_ms, app, payload });
record!(SignedTransaction => "SignedTransaction" { transaction, signature });
record!(Header => "Header" {
    ledger, epoch, height, parent, time: time_ms, batch_digest, transactions_root, results_root, state_root,
    members_hash, transaction_count
});
record!(BlockCertificate => "Certificate" { epoch, height, header: header_hash, kind, signatures });
record!(MerklePath => "proofs.Path" { index, count, siblings });
record!(SparsePath => "StatePath" { siblings, terminal: end });
record!(ProvenState => "ProvenState" { header, links, certificate, leaves });
record!(Receipt => "Receipt" {
    transaction, transaction_path, result, result_path, header, certificate, links, handovers
});
record!(Expiry => "Expiry" { transaction, state, handovers });
record!(StateProof => "StateProof" { key, state, handovers });
record!(KeyProof => "RightsProof" { key, state, handovers });
record!(Disclosure => "Disclosure" { receipt, operation, salt, value });
record!(KeyRecord => "KeyRecord" {
    first, newest, previous, changed, since: since_ms, ends: ends_ms, frozen, removed, name
});
to_py!(VerifiedReceipt => "Verified" { id, height, index, time, result, signers });
to_py!(VerifiedExpiry => "VerifiedExpiry" { id, height, time, signers });
to_py!(KeyRights => "KeyRights" { key, height, time, registry, client, operator, record });
to_py!(Opened => "Opened" { value, author, commitment });
to_py!(Call => "Call" { height, index, time, id, sender, payload, failure, output });
to_py!(PastWrite => "PastWrite" { kind, value, height, index, time, sender, id, entry, created });

/// Converts the variants of an enum to words, and back.
macro_rules! words {
    ($rust:ty { $($variant:ident: $word:literal),* }) => {
        impl ToPy for $rust {
            fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
                match self {
                    $(Self::$variant => $word.to_py(py),)*
                    #[allow(unreachable_patterns, reason = "only some enums may gain variants")]
                    other => Err($crate::convert::unknown(other)),
                }
            }
        }

        impl FromPy for $rust {
            fn from_py(value: &Any<'_>) -> PyResult<Self> {
                match from_py::<String>(value)?.as_str() {
                    $($word => Ok(Self::$variant),)*
                    other => {
                        let known = [$($word),*].join(", ");
                        Err(Failure::input(format!("must be one of {known}, not {other:?}")).into())
                    }
                }
            }
        }
    };
}
pub(crate) use words;

words!(CertificateKind { Attest: "attest", Checkpoint: "checkpoint" });
words!(RegistryMode { Closed: "closed", Open: "open", Private: "private" });
words!(WriteKind {
    Put: "put",
    PutIfAbsent: "put-if-absent",
    CompareAndSet: "cas",
    Delete: "delete",
    Expiry: "expire",
    Append: "append"
});

impl ToPy for FailReason {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        class!(py, "FAIL_REASONS").get_item(self.code())
    }
}

impl ToPy for OperationOutput {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        match self {
            Self::Done { existed } => new!(py, "Done", existed),
            Self::Value(Some(stored)) => new!(py, "Value", stored.value, stored.height, stored.index),
            Self::Value(None) => new!(py, "Absent"),
            Self::Appended { index } => new!(py, "Appended", index),
            Self::Lease(Some(lease)) => lease.to_py(py),
            Self::Lease(None) => new!(py, "Free"),
        }
    }
}

impl ToPy for TransactionResult {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        match self {
            Self::Committed { output } => new!(py, "Result", "committed", output),
            Self::Failed { reason, operation, output } => {
                new!(py, "Result", "failed", output, u16::from(reason.code()), operation)
            }
            Self::Void { reason } => new!(py, "Result", "void", [0u8; 0], u16::from(reason.code())),
        }
    }
}

impl FromPy for TransactionResult {
    fn from_py(value: &Any<'_>) -> PyResult<Self> {
        if !value.is_instance(class!(value.py(), "Result"))? {
            return Err(not_a("a Result", value));
        }
        let (code, output) = (u8::try_from(field::<u16>(value, "reason")?).ok(), field(value, "output")?);
        let operation = field(value, "operation")?;
        let result = match field::<String>(value, "kind")?.as_str() {
            "committed" => Some(Self::Committed { output }),
            "failed" => {
                code.and_then(FailReason::from_code).map(|reason| Self::Failed { reason, operation, output })
            }
            _ => code.and_then(VoidReason::from_code).map(|reason| Self::Void { reason }),
        };
        Ok(result.ok_or_else(|| Failure::input("must have a known kind and reason"))?)
    }
}

impl ToPy for Terminal {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        match *self {
            Self::Empty => ().to_py(py),
            Self::Leaf { key_hash, value_hash } => (key_hash, value_hash).to_py(py),
        }
    }
}

impl FromPy for Terminal {
    fn from_py(value: &Any<'_>) -> PyResult<Self> {
        let end: Option<_> = from_py(value)?;
        Ok(end.map_or(Self::Empty, |(key_hash, value_hash)| Self::Leaf { key_hash, value_hash }))
    }
}

impl ToPy for ProvenLeaf {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        (self.value.to_py(py)?, self.path.to_py(py)?).to_py(py)
    }
}

impl FromPy for ProvenLeaf {
    fn from_py(value: &Any<'_>) -> PyResult<Self> {
        from_py(value).map(|(value, path)| Self { value, path })
    }
}

impl ToPy for Seat {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        let Member { name, vote, transport, store } = &self.member;
        new!(py, "Member", name, vote, transport, store, self.peer, self.api)
    }
}

impl FromPy for Seat {
    fn from_py(value: &Any<'_>) -> PyResult<Self> {
        let (name, vote) = (field(value, "name")?, field(value, "vote")?);
        let member =
            Member { name, vote, transport: field(value, "transport")?, store: field(value, "store")? };
        Ok(Self { member, peer: field(value, "peer")?, api: field(value, "api")? })
    }
}

record!(MemberSet => "MemberSet" { after, faults, seats: members });

impl ToPy for Handover {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        new!(py, "Handover", self.header, self.certificate, self.next.to_bytes())
    }
}

impl FromPy for Handover {
    fn from_py(value: &Any<'_>) -> PyResult<Self> {
        if !value.is_instance(class!(value.py(), "Handover"))? {
            return Err(not_a("a Handover", value));
        }
        let next = MemberSet::from_bytes(&field::<Vec<u8>>(value, "next_members")?).map_err(Failure::from)?;
        Ok(Self { header: field(value, "header")?, certificate: field(value, "certificate")?, next })
    }
}

impl ToPy for Change {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        match self.is_expiry() {
            true => {
                class!(py, "Change").call1((self.key.to_py(py)?, py.None(), [0u8; 0].to_py(py)?, -1, true))
            }
            false => new!(py, "Change", self.key, self.value, self.id, self.index),
        }
    }
}

/// A result with the names of the fields that are only a gateway's word.
pub(crate) struct Marked<T>(pub(crate) T, pub(crate) &'static [&'static str]);

impl<T: ToPy> ToPy for Marked<T> {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        let result = self.0.to_py(py)?;
        if self.1.is_empty() { Ok(result) } else { marked(result, self.1) }
    }
}

impl ToPy for ProvenOutcome {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        if self.failure().is_none() {
            return new!(py, "Committed", self.receipt, self.verified);
        }
        let options = PyDict::new(py);
        options.set_item("withheld", self.withheld.to_py(py)?)?;
        class!(py, "Failed").call((self.receipt.to_py(py)?, self.verified.to_py(py)?), Some(&options))
    }
}

impl ToPy for Outcome {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        match self {
            Self::Committed(proven) | Self::Failed(proven) => proven.to_py(py),
            Self::Superseded(proven) => new!(py, "Superseded", proven.receipt, proven.verified),
            Self::Expired(expiry) => new!(py, "Expired", self.id(), expiry),
            Self::Rejected { id, code } => new!(py, "Rejected", id, code),
            Self::Refused { id, code, gateways } => {
                let gateways = Vec::from_iter(gateways.iter().map(|url| crate::convert::address(url)));
                let options = PyDict::new(py);
                options.set_item("over_budget", self.denial().is_some())?;
                class!(py, "Refused").call((id.to_py(py)?, code.code(), gateways.to_py(py)?), Some(&options))
            }
            Self::Unknown { id, why } => new!(py, "Unknown", id, why),
            other => Err(crate::convert::unknown(other)),
        }
    }
}
