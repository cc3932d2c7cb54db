//! Advice for mistakes with addresses and TLS.

use super::Failure;
use quorate_client::{EndpointError, Failures, LinkFault};

const TRUST: &str =
    "trust the authority that issued the node's certificate: --tls-trust FILE, or QUORATE_TLS_TRUST";

impl From<EndpointError> for Failure {
    fn from(error: EndpointError) -> Self {
        match error {
            EndpointError::NothingTrusted(url) => Self::input(
                format!("no certificate is trusted for {url}"),
                "a client trusts only the authorities that you name",
            )
            .fix(TRUST)
            .fix(
                "for a public authority, name the system's file, such as /etc/ssl/certs/ca-certificates.crt",
            ),
            EndpointError::Malformed(_) => {
                Self::input(error.to_string(), "the client cannot connect to such an address")
                    .fix("correct it in --endpoint, QUORATE_ENDPOINTS or the genesis")
            }
            EndpointError::Tls(url, why) => Self::input(format!("cannot set up TLS to {url}"), why).fix(
                "check the files in --tls-trust and --tls-identity; the key must belong to the certificate",
            ),
            EndpointError::File(..) => Self::input(error.to_string(), "TLS needs certificates in PEM or DER"),
        }
    }
}

/// Suggests a fix if `why`, the reason why gateways gave no answer, names a problem with TLS.
pub(crate) fn tls_fix(why: &Failures) -> Option<&'static str> {
    why.errors().find_map(|error| fix(error.link?))
}

fn fix(fault: LinkFault) -> Option<&'static str> {
    Some(match fault {
        LinkFault::Untrusted => TRUST,
        LinkFault::OtherHost => {
            "use a host name that the certificate contains, or create a certificate for this host: \
             quorate tls add"
        }
        LinkFault::Expired => "renew the certificate on the node's machine: quorate tls add",
        LinkFault::Revoked => {
            "use another gateway, until this one has a new key and certificate: quorate tls add"
        }
        LinkFault::IdentityRevoked => "get a new key and certificate for --tls-identity: quorate tls add",
        LinkFault::NotYetValid => "check the clock of this machine, and the dates of the node's certificate",
        LinkFault::Authority => "create a certificate for the node: quorate tls new",
        LinkFault::IdentityExpired => "renew the certificate in the file that --tls-identity names",
        LinkFault::NoIdentity | LinkFault::PerhapsNoIdentity | LinkFault::IdentityRefused => {
            "present a client certificate that the node accepts: --tls-identity FILE"
        }
        LinkFault::NeedsTls => {
            "put https:// before the address (--endpoint URL), and name its authority: --tls-trust FILE"
        }
        LinkFault::NoTls => "to do without TLS, begin the address with http://: --endpoint URL",
        _ => return None,
    })
}
