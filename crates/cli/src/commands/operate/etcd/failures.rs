//! Says why a copy has failed, and what to do.

use super::named;
use crate::failure::Failure;
use quorate_proxy::etcd::copy::{Error, Fault, Side};
use quorate_types::ErrorCode;

pub(super) fn failure(error: Error) -> Failure {
    let of = |code, what: &str| Failure::new(code).what(what).why(error.to_string());
    match &error {
        Error::Server(side, fault, why) => of_server(*side, *fault).why(why),
        Error::SameStore => of(ErrorCode::Usage, "the source is also the target")
            .fix("name the server that has the data first, and then the one that gets it"),
        Error::OldProxy => of(ErrorCode::ProgramTooOld, "the target cannot take a copy")
            .fix("start the proxy with this version of the program"),
        Error::NotUpgraded => of(ErrorCode::ChangeRefused, "the target cannot take a copy yet")
            .fix("let the operators run: quorate app upgrade coord --key OPERATOR.pem"),
        Error::Public => of(ErrorCode::ChangeRefused, "anybody could read the copy, for ever")
            .only_fix("let the operators run: quorate operator set --private --key OPERATOR.pem")
            .fix("or, if the source holds no secret, pass --public"),
        Error::RepeatsRevisions(bump) => {
            of(ErrorCode::ChangeRefused, "the target would repeat revisions of the source")
                .only_fix(format!("first restore it from a snapshot of its own: {}", super::restore(*bump)))
                .fix("or, if no client keeps a revision or a fence, pass --repeat-revisions")
        }
        Error::NotEmpty { .. } => of(ErrorCode::KeyExists, "the target is not empty")
            .fix("check the order of the addresses; to delete all that the target holds, pass --replace"),
        Error::EmptySource => of(ErrorCode::KeyExists, "the copy would only delete the target's keys")
            .fix("check the order of the addresses: the source comes first"),
        Error::Changed(key) => Failure::new(ErrorCode::CasMismatch)
            .what("the source has changed during the copy")
            .why(match key {
                Some(key) => format!("a client has written the {}", named(key)),
                None => "a client has written to it, or has been granted a lease".to_owned(),
            })
            .fix("stop all its writers, and all who hold or await a lock"),
        Error::Differs(key) => Failure::new(ErrorCode::CasMismatch)
            .what("the target differs from the source after the copy")
            .why(format!("the {} is missing, additional or different", named(key)))
            .fix("keep all clients away from the target until the copy has ended"),
        Error::LostLease => of(ErrorCode::LeaseLost, "a copied lease did not last").fix(
            "the target was too slow for its TTL, or a client revoked it; stop its holder at the source",
        ),
        Error::Spool(_) => of(ErrorCode::Io, "the temporary file for the source's contents has failed")
            .fix("set TMPDIR to a directory with room for all keys and values"),
        _ => {
            of(ErrorCode::LimitExceeded, "the copy has failed").fix("to see what does not fit, pass --check")
        }
    }
}

fn of_server(side: Side, fault: Fault) -> Failure {
    let option = if side == Side::Source { "--from" } else { "--to" };
    let (code, what, fix) = match fault {
        Fault::Address => (
            ErrorCode::Usage,
            format!("the address of the {side} cannot be used"),
            format!("write it like https://etcd1:2379; a user goes into {option}-user"),
        ),
        Fault::Files => (
            ErrorCode::BadInput,
            format!("the certificates for the {side} cannot be used"),
            format!("check the files in {option}-cacert, {option}-cert and {option}-key"),
        ),
        Fault::Unreachable => (
            ErrorCode::Unreachable,
            format!("the {side} does not answer"),
            "check the address, and that the server is healthy".to_owned(),
        ),
        Fault::Untrusted => (
            ErrorCode::BadKey,
            format!("the certificate of the {side} is not trusted"),
            format!("name its authority with {option}-cacert FILE, and use a host name that it contains"),
        ),
        Fault::Identity => (
            ErrorCode::BadKey,
            format!("the {side} ends the TLS connection, probably because of the client certificate"),
            format!("name one that its authority has issued: {option}-cert FILE {option}-key FILE"),
        ),
        Fault::Scheme => (
            ErrorCode::Unreachable,
            format!("the {side} does not speak the protocol of its address"),
            format!("with TLS, write https:// and pass {option}-cacert FILE; without, write http://"),
        ),
        Fault::Login => (
            ErrorCode::Unregistered,
            format!("the {side} refuses the login"),
            format!("check the user and its password: {option}-user NAME {option}-password-file FILE"),
        ),
        Fault::Denied => (
            ErrorCode::Unregistered,
            format!("the {side} denies access"),
            format!(
                "an etcd needs a user with all rights: {option}-user root; a proxy needs a --key that may write all keys"
            ),
        ),
        Fault::Compacted => (
            ErrorCode::CasMismatch,
            format!("the {side} has dropped the revision that the copy was reading"),
            "stop its writers and its automatic compaction, or try again".to_owned(),
        ),
        _ => (
            ErrorCode::ApplicationFailed,
            format!("the {side} refuses a request"),
            "check that it is an etcd 3.4 or later, or a proxy, and see its log".to_owned(),
        ),
    };
    Failure::new(code).what(what).fix(fix)
}

/// `first` describes a misfit, and `more` counts the others.
pub(super) fn unfit(first: &str, more: usize) -> Failure {
    Failure::new(ErrorCode::LimitExceeded)
        .what("the source does not fit into the target, so nothing was changed")
        .why(if more == 0 { first.to_owned() } else { format!("{first}; the output lists {more} more") })
        .fix("do as each misfit says; delete or shrink what is too large, or raise the limit of an etcd")
}
