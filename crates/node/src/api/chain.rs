//! Reads the dates, names and issuers in certificate files, and decides whether a renewed
//! certificate may replace the one that a node serves.

use quorate_api::{Authorities, certificates, refusal};
use quorate_proof::genesis_file::time_text;
use quorate_types::LedgerTime;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use std::net::IpAddr;
use std::time::Duration;
use x509_parser::extensions::GeneralName;
use x509_parser::time::ASN1Time;

/// A file with more authorities than this is taken for the system's list. Some of those always
/// expire soon, and the operator neither needs nor renews them.
const MAX_OWN_AUTHORITIES: usize = 64;

/// What the node needs to know of one certificate. Times are in milliseconds since 1970.
#[derive(Clone)]
struct Link {
    der: CertificateDer<'static>,
    subject: Vec<u8>,
    issuer: Vec<u8>,
    issuer_text: String,
    hosts: Vec<String>,
    begins_ms: u64,
    expires_ms: u64,
}

impl Link {
    fn parse(der: &CertificateDer<'_>) -> Option<Self> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
        // The result is unsigned, so a time before 1970 becomes 0.
        let ms = |time: ASN1Time| u64::try_from(time.timestamp()).unwrap_or(0).saturating_mul(1_000);
        let host = |name: &GeneralName<'_>| match *name {
            GeneralName::DNSName(name) => Some(name.replace('*', "any")),
            GeneralName::IPAddress(bytes) => {
                let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
                Some(v4.or(<[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()?.to_string())
            }
            _ => None,
        };
        let names = parsed.subject_alternative_name().ok().flatten();
        Some(Self {
            der: der.clone().into_owned(),
            subject: parsed.subject().as_raw().to_vec(),
            issuer: parsed.issuer().as_raw().to_vec(),
            issuer_text: parsed.issuer().to_string(),
            hosts: names.iter().flat_map(|names| &names.value.general_names).filter_map(host).collect(),
            begins_ms: ms(parsed.validity().not_before),
            expires_ms: ms(parsed.validity().not_after),
        })
    }

    fn is_root(&self) -> bool {
        self.subject == self.issuer
    }
}

/// A certificate, followed by its issuer, that one's issuer, and so on, as far as its file has them.
/// It is never empty.
pub(crate) struct Chain(Vec<Link>);

impl Chain {
    /// The chain of the first certificate in `file`. `None` if that cannot be parsed.
    pub(crate) fn of(file: &[CertificateDer<'_>]) -> Option<Self> {
        let (own, others) = file.split_first()?;
        let mut links = vec![Link::parse(own)?];
        let mut others: Vec<Link> = others.iter().filter_map(Link::parse).collect();
        // If the file has an issuer twice, the certificate that lasts longer counts.
        others.sort_by_key(|link| std::cmp::Reverse(link.expires_ms));
        while let Some(last) = links.last().filter(|last| !last.is_root())
            && let Some(at) = others.iter().position(|other| other.subject == last.issuer)
        {
            links.push(others.remove(at));
        }
        Some(Self(links))
    }

    /// When the first of the certificates expires, in milliseconds since 1970.
    pub(crate) fn expires_ms(&self) -> u64 {
        self.0.iter().map(|link| link.expires_ms).min().unwrap_or(0)
    }

    /// The last certificate, whose issuer clients must know.
    fn top(&self) -> &Link {
        &self.0[self.0.len() - 1]
    }

    /// Says why a client that connects to `host` would refuse this chain, even if it trusts the
    /// authority.
    pub(crate) fn refusal(&self, host: Option<&str>, now_ms: u64) -> Option<String> {
        let all: Vec<_> = self.0.iter().map(|link| link.der.clone()).collect();
        let now = UnixTime::since_unix_epoch(Duration::from_millis(now_ms));
        self.out_of_date(now_ms).or_else(|| refusal(&all, host, now))
    }

    /// Says so if a list of `authorities` revokes this chain.
    pub(crate) fn revocation(&self, authorities: &Authorities) -> Option<String> {
        let is_revoked = self.0.iter().any(|link| authorities.check(&link.der, &[]).is_err());
        is_revoked.then(|| "a list in peer.gateways-trust revokes it".to_owned())
    }

    fn out_of_date(&self, now_ms: u64) -> Option<String> {
        self.0.iter().enumerate().find_map(|(at, link)| {
            let whose = if at == 0 { "it" } else { "the certificate of an issuer" };
            if now_ms > link.expires_ms {
                Some(format!("{whose} expired at {}", time_text(LedgerTime(link.expires_ms))))
            } else {
                let begins = time_text(LedgerTime(link.begins_ms));
                (now_ms < link.begins_ms).then(|| format!("{whose} is not valid before {begins}"))
            }
        })
    }

    fn covers(&self, host: &str) -> bool {
        let parsed = ParsedCertificate::try_from(&self.0[0].der).ok().zip(ServerName::try_from(host).ok());
        parsed.is_some_and(|(own, host)| rustls::client::verify_server_name(&own, &host).is_ok())
    }

    /// Says why clients that accept `old` would refuse this chain. `host` is the node's address in
    /// the ledger, and `authorities` are those that the node itself trusts.
    pub(crate) fn objection(
        &self,
        old: &Self,
        host: Option<&str>,
        authorities: &Authorities,
        now_ms: u64,
    ) -> Option<String> {
        // A certificate that Quorate's clients refuse is hardly worth keeping. But some others
        // accept it as long as its dates are right.
        if old.refusal(None, now_ms).or_else(|| old.revocation(authorities)).is_some() {
            return self.lost_validity(old, now_ms);
        }
        self.refusal(None, now_ms)
            .or_else(|| self.revocation(authorities))
            .or_else(|| self.lost_host(old, host))
            .or_else(|| self.lost_issuer(old, authorities.certificates()))
    }

    /// Says why this chain is not valid at `now_ms`, if `old` is.
    pub(crate) fn lost_validity(&self, old: &Self, now_ms: u64) -> Option<String> {
        self.out_of_date(now_ms).filter(|_| old.out_of_date(now_ms).is_none())
    }

    fn lost_host(&self, old: &Self, host: Option<&str>) -> Option<String> {
        let needed: Vec<&str> = match host {
            Some(host) if self.covers(host) => return None,
            Some(host) if old.covers(host) => vec![host],
            // The ledger does not tell how clients reach the node, so one of the old names must do.
            // Names of this machine alone prove little, since `quorate tls` adds them everywhere.
            _ => {
                let all = old.0[0].hosts.iter().map(String::as_str);
                let is_local = |host: &&str| {
                    *host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
                };
                let (local, public): (Vec<&str>, Vec<&str>) = all.partition(is_local);
                if public.is_empty() { local } else { public }
            }
        };
        (!needed.is_empty() && !needed.iter().any(|host| self.covers(host))).then(|| {
            format!(
                "it is not valid for {}; issue it with that host, or if the node moves, give the ledger its new \
                 address (quorate member address)",
                needed.join(" or ")
            )
        })
    }

    /// The node does not know which authorities its clients trust. So it objects only if the chain
    /// ends before an issuer that the old chain had to supply, or if the certificate comes alone
    /// from an issuer that the node has never seen.
    fn lost_issuer(&self, old: &Self, authorities: &[CertificateDer<'_>]) -> Option<String> {
        let top = self.top();
        let is_trusted = || authorities.iter().filter_map(Link::parse).any(|one| one.subject == top.issuer);
        if top.is_root() || top.issuer == old.top().issuer || is_trusted() {
            return None;
        }
        (self.0.len() == 1 || old.0.iter().any(|link| link.subject == top.issuer)).then(|| {
            format!(
                "the file lacks the certificate of the issuer {:?}; append it to the file",
                top.issuer_text
            )
        })
    }
}

/// When the first certificate in `file` stops being valid, in milliseconds since 1970. That is when
/// it expires, or earlier if one of its issuers in the same file does. `None` if `file` has no
/// certificate.
pub fn certificate_expiry_ms(file: &[u8]) -> Option<u64> {
    Some(Chain::of(&certificates(file).ok()?)?.expires_ms())
}

/// When the first of `authorities` expires that has no successor of the same name among them.
pub(crate) fn authorities_expiry_ms(authorities: &[CertificateDer<'_>]) -> Option<u64> {
    let all: Vec<Link> = authorities.iter().filter_map(Link::parse).collect();
    if all.len() > MAX_OWN_AUTHORITIES {
        return all.iter().map(|link| link.expires_ms).max();
    }
    let last = |one: &Link| {
        all.iter().filter(|other| other.subject == one.subject).map(|other| other.expires_ms).max()
    };
    all.iter().filter_map(last).min()
}
