//! A client's certificate files, which can be renewed while the client runs.

use crate::authorities::Authorities;
use crate::certificates::{certificates, out_of_date};
use crate::endpoint::Tls;
use rustls::pki_types::UnixTime;
use std::path::PathBuf;

/// Where the parts of a [`Tls`] come from. A part without a path never changes.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct TlsFiles {
    /// The file of [`Tls::trusted`].
    pub trusted: Option<PathBuf>,
    /// The files that together hold [`Tls::identity`].
    pub identity: Vec<PathBuf>,
    /// The file of [`Tls::known`].
    pub known: Option<PathBuf>,
}

impl TlsFiles {
    /// Reads the files, and returns `old` with every part replaced whose files are usable. So a file
    /// that is missing or half written changes nothing. Neither does a certificate that is not
    /// valid now replace one that is.
    pub fn read_again(&self, old: &Tls) -> Tls {
        let mut tls = old.clone();
        let usable = |part: &Tls| part.client_config().is_ok();
        let trusted = read(&self.trusted).filter(|file| Authorities::parse(file).is_ok());
        tls.trusted = trusted.or(tls.trusted);
        let known = read(&self.known).filter(|file| Authorities::parse(file).is_ok());
        tls.known = known.or(tls.known);
        let own = Tls { identity: read(&self.identity), ..Tls::default() };
        if own.identity.is_some() && usable(&own) && (is_current(&own) || !is_current(old)) {
            tls.identity = own.identity;
        }
        tls
    }
}

/// Joins the contents of `paths`. `None` unless they are all regular files: a pipe gives its
/// contents only once, and opening it again could block for ever.
fn read<'p>(paths: impl IntoIterator<Item = &'p PathBuf>) -> Option<Vec<u8>> {
    let read = |path: &PathBuf| path.is_file().then(|| std::fs::read(path).ok()).flatten();
    let files: Vec<Vec<u8>> = paths.into_iter().map(read).collect::<Option<_>>()?;
    (!files.is_empty()).then(|| files.join(&b'\n'))
}

/// Whether `tls` has an identity whose certificates are all valid now.
fn is_current(tls: &Tls) -> bool {
    let chain = tls.identity.as_deref().and_then(|file| certificates(file).ok());
    chain.is_some_and(|chain| chain.iter().all(|one| out_of_date(one, UnixTime::now()).is_none()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    /// A certificate that is valid between two years, and its key.
    fn identity(from: i32, until: i32) -> (String, String) {
        let (key, mut params) = (KeyPair::generate().unwrap(), CertificateParams::default());
        (params.not_before, params.not_after) = (date_time_ymd(from, 1, 1), date_time_ymd(until, 1, 1));
        (params.self_signed(&key).unwrap().pem(), key.serialize_pem())
    }

    #[test]
    fn only_a_usable_file_replaces_a_good_one() {
        let directory = tempfile::tempdir().unwrap();
        let (own, trust) = (directory.path().join("own.pem"), directory.path().join("trust.pem"));
        let files = TlsFiles { trusted: Some(trust.clone()), identity: vec![own.clone()], known: None };
        let whole = |(certificate, key): (String, String)| certificate + &key;
        let (old, new) = (identity(2000, 3000), identity(2001, 3000));
        std::fs::write(&own, whole(old.clone())).unwrap();
        std::fs::write(&trust, &old.0).unwrap();
        let good = files.read_again(&Tls::default());
        assert!(good.identity.is_some() && good.trusted.is_some());

        std::fs::write(&trust, &new.0[..200]).unwrap();
        for (what, bad) in [
            ("empty", String::new()),
            ("without a key", new.0.clone()),
            ("half a key", format!("{}{}", new.0, &new.1[..80])),
            ("the old key", format!("{}{}", new.0, old.1)),
            ("expired", whole(identity(2000, 2001))),
            ("not valid yet", whole(identity(2999, 3000))),
        ] {
            std::fs::write(&own, bad).unwrap();
            assert!(files.read_again(&good) == good, "{what}");
        }

        std::fs::write(&own, whole(new.clone())).unwrap();
        let renewed = files.read_again(&good);
        assert!(renewed.identity == Some(whole(new).into_bytes()), "a damaged file holds up no other");
        assert!(renewed.trusted == good.trusted);
        std::fs::remove_file(&own).unwrap();
        assert!(files.read_again(&renewed) == renewed);
    }
}
