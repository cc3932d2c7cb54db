//! Gathers the settings of a connection as `psql` does: from its text, then from a service file, then from
//! variables. A setting that we cannot honour is refused by its name.

use super::files;
use super::syntax::{self, Pairs};
use crate::error::{Error, Result};
use nix::unistd::{Uid, User};
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const ANY: &str = "*";
const NONE: &str = "";

/// Each parameter, its variable, and the values that we honour.
const PARAMETERS: &[(&str, &str, &str)] = &[
    ("host", "PGHOST", ANY),
    ("hostaddr", "PGHOSTADDR", ANY),
    ("port", "PGPORT", ANY),
    ("dbname", "PGDATABASE", ANY),
    ("user", "PGUSER", ANY),
    ("password", "PGPASSWORD", ANY),
    ("passfile", "PGPASSFILE", ANY),
    ("service", "PGSERVICE", ANY),
    ("options", "PGOPTIONS", ANY),
    ("application_name", "PGAPPNAME", ANY),
    ("fallback_application_name", "", ANY),
    ("connect_timeout", "PGCONNECT_TIMEOUT", ANY),
    ("keepalives", "", ANY),
    ("keepalives_idle", "", ANY),
    ("keepalives_interval", "", ANY),
    ("keepalives_count", "", ANY),
    ("tcp_user_timeout", "", ANY),
    (
        "target_session_attrs",
        "PGTARGETSESSIONATTRS",
        "any read-write read-only primary standby prefer-standby",
    ),
    ("load_balance_hosts", "PGLOADBALANCEHOSTS", "disable random"),
    ("channel_binding", "PGCHANNELBINDING", "disable prefer require"),
    ("sslmode", "PGSSLMODE", "disable allow prefer require verify-ca verify-full"),
    ("sslnegotiation", "PGSSLNEGOTIATION", "postgres direct"),
    ("sslrootcert", "PGSSLROOTCERT", ANY),
    ("sslcert", "PGSSLCERT", ANY),
    ("sslkey", "PGSSLKEY", ANY),
    ("sslcertmode", "PGSSLCERTMODE", "disable allow"),
    ("sslsni", "PGSSLSNI", "0 1"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION", "TLSv1 TLSv1.1 TLSv1.2 TLSv1.3"),
    ("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION", "TLSv1.2 TLSv1.3"),
    // `tls.rs` refuses these where they would matter.
    ("sslcrl", "PGSSLCRL", ANY),
    ("sslcrldir", "PGSSLCRLDIR", ANY),
    ("sslpassword", "", ANY),
    // With these values, they change neither the server nor the security.
    ("client_encoding", "PGCLIENTENCODING", ANY),
    ("sslcompression", "PGSSLCOMPRESSION", ANY),
    ("gssencmode", "PGGSSENCMODE", "disable prefer"),
    ("krbsrvname", "PGKRBSRVNAME", ANY),
    ("gsslib", "PGGSSLIB", ANY),
    ("gssdelegation", "PGGSSDELEGATION", ANY),
    ("min_protocol_version", "PGMINPROTOCOLVERSION", "3.0"),
    ("max_protocol_version", "PGMAXPROTOCOLVERSION", ANY),
    ("replication", "", "0 false off no"),
    ("requirepeer", "PGREQUIREPEER", NONE),
    ("require_auth", "PGREQUIREAUTH", NONE),
];

/// Looks up a variable.
pub(super) type Environment<'a> = &'a dyn Fn(&str) -> Option<OsString>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    Text,
    Service,
    Variable(&'static str),
}

#[derive(Clone)]
pub(super) struct Settings {
    /// An empty value stands for the default, and hides those of later origins.
    values: BTreeMap<&'static str, (Vec<u8>, Origin)>,
    home: Option<PathBuf>,
    /// The name of this process's user.
    login: Option<String>,
}

fn parameter(name: &str) -> Option<&'static str> {
    PARAMETERS.iter().map(|(known, ..)| *known).find(|known| *known == name)
}

/// Whether `text` has a word such as `host=`.
pub(crate) fn has_keywords(text: &str) -> bool {
    let mut names = text.rsplit('=').skip(1).filter_map(|part| part.split_whitespace().next_back());
    names.any(|name| parameter(name).is_some())
}

/// Whether a value has taken in settings of another notation, such as `db;password=secret`. Messages quote values.
fn holds_others(name: &str, value: &str) -> bool {
    match name {
        "password" | "sslpassword" | "options" | "application_name" | "fallback_application_name" => false,
        "host" if !value.starts_with('/') => value.contains(['=', ';']) || value.contains("://"),
        _ => {
            value.contains("://")
                || value.split_once([';', '&', ',', '?']).is_some_and(|(_, rest)| rest.contains('='))
        }
    }
}

/// Replaces other spellings, and refuses unknown names.
fn known(pairs: Pairs) -> Result<Vec<(&'static str, Vec<u8>)>> {
    let mut found: Vec<(&'static str, Vec<u8>)> = Vec::new();
    for (name, value) in pairs {
        let pair = match (name.as_str(), value.as_slice()) {
            ("ssl", b"true") | ("requiressl", [b'1', ..]) => Some(("sslmode", b"require".to_vec())),
            ("requiressl", _) => Some(("sslmode", b"prefer".to_vec())),
            ("keepalives_retries", _) => Some(("keepalives_count", value.clone())),
            _ => parameter(&name).map(|name| (name, value.clone())),
        };
        // If a password lacks its quotes, the name is a part of it.
        let follows_password = found.last().is_some_and(|(last, _)| last.ends_with("password"));
        let is_word = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        let (name, value) = pair.ok_or_else(|| {
            Error::Location(match (follows_password, is_word) {
                (true, _) => "the parameter after the password is unknown".to_owned(),
                (false, true) => format!("the parameter {name} is unknown"),
                (false, false) => "it has something else than a parameter before an =".to_owned(),
            })
        })?;
        if holds_others(name, &String::from_utf8_lossy(&value)) {
            let why = "has further settings in its value: separate settings by spaces, or by & in a URL";
            return Err(Error::Location(format!("{name} {why}")));
        }
        found.push((name, value));
    }
    Ok(found)
}

impl Settings {
    /// `text` is a URL, or `name=value` pairs.
    pub(super) fn read(text: &str, environment: Environment<'_>) -> Result<Self> {
        let variable = |name: &str| environment(name).filter(|value| !value.is_empty());
        let user = User::from_uid(Uid::effective()).ok().flatten();
        let home = variable("HOME").map(PathBuf::from).or_else(|| Some(user.as_ref()?.dir.clone()));
        let mut settings = Self { values: BTreeMap::new(), home, login: user.map(|user| user.name) };

        let url = text.strip_prefix("postgres://").or_else(|| text.strip_prefix("postgresql://"));
        // The last value of a text counts, but the first of a service.
        for (name, value) in known(url.map_or_else(|| syntax::keywords(text), syntax::url)?)? {
            settings.values.insert(name, (value, Origin::Text));
        }
        if let Some(name) = variable("PGSERVICE") {
            settings.fill("service", name.into_vec(), Origin::Variable("PGSERVICE"));
        }
        if let Some(service) = settings.text("service") {
            for (name, value) in known(settings.service(&service, &variable)?)? {
                if name == "service" {
                    return Err(settings.refusal(name, "names a service that names another one"));
                }
                settings.fill(name, value, Origin::Service);
            }
        }
        for &(name, from, _) in PARAMETERS.iter().filter(|(_, from, _)| !from.is_empty()) {
            if let Some(value) = variable(from) {
                settings.fill(name, value.into_vec(), Origin::Variable(from));
            }
        }
        if variable("PGREQUIRESSL").is_some_and(|value| value.as_bytes().starts_with(b"1")) {
            settings.fill("sslmode", b"require".to_vec(), Origin::Variable("PGREQUIRESSL"));
        }
        settings.check().map(|()| settings)
    }

    fn fill(&mut self, name: &'static str, value: Vec<u8>, origin: Origin) {
        self.values.entry(name).or_insert((value, origin));
    }

    fn service(&self, name: &str, variable: Environment<'_>) -> Result<Pairs> {
        let own = variable("PGSERVICEFILE").map(PathBuf::from).or_else(|| self.in_home(".pg_service.conf"));
        let folder = variable("PGSYSCONFDIR").unwrap_or_else(|| "/etc/postgresql-common".into());
        let shared = Some(Path::new(&folder).join("pg_service.conf")).filter(|path| path.exists());
        for path in own.into_iter().chain(shared) {
            let file = files::read(&path)
                .map_err(|error| Error::Location(format!("the service file {}: {error}", path.display())))?;
            if let Some(pairs) = syntax::service(&String::from_utf8_lossy(&file), name)? {
                return Ok(pairs);
            }
        }
        let why = format!("names {name:?}, which no service file has: name the file in PGSERVICEFILE");
        Err(self.refusal("service", &why))
    }

    fn check(&self) -> Result {
        for &(name, _, honoured) in PARAMETERS {
            let Some((value, _)) = self.values.get(name) else { continue };
            if honoured != ANY && !honoured.split(' ').any(|word| word.as_bytes() == value.as_slice()) {
                let why = match honoured {
                    NONE => "is not supported".to_owned(),
                    _ => format!("must be one of: {}", honoured.replace(' ', ", ")),
                };
                return Err(self.refusal(name, &why));
            }
        }
        Ok(())
    }

    /// Says `why` a parameter is refused, and where it comes from.
    pub(super) fn refusal(&self, name: &str, why: &str) -> Error {
        Error::Location(match self.values.get(name) {
            Some((_, Origin::Variable(variable))) => format!("{name}, from {variable}, {why}"),
            Some((_, Origin::Service)) => format!("{name}, from the service file, {why}"),
            _ => format!("{name} {why}"),
        })
    }

    fn bytes(&self, name: &str) -> Option<&[u8]> {
        self.values.get(name).map(|(value, _)| value.as_slice()).filter(|value| !value.is_empty())
    }

    pub(super) fn text(&self, name: &str) -> Option<String> {
        self.bytes(name).map(|value| String::from_utf8_lossy(value).into_owned())
    }

    pub(super) fn is(&self, name: &str, value: &str) -> bool {
        self.bytes(name) == Some(value.as_bytes())
    }

    /// Whether the text itself has a value for `name`.
    pub(super) fn is_in_text(&self, name: &str) -> bool {
        self.values.get(name).is_some_and(|(value, origin)| !value.is_empty() && *origin == Origin::Text)
    }

    /// `None` unless the number is above 0.
    pub(super) fn positive(&self, name: &str) -> Result<Option<u32>> {
        let Some(text) = self.text(name) else { return Ok(None) };
        let number: i64 = text.trim().parse().map_err(|_| self.refusal(name, "must be a whole number"))?;
        Ok((number > 0).then(|| u32::try_from(number).unwrap_or(u32::MAX)))
    }

    /// The items between the commas.
    pub(super) fn list(&self, name: &str) -> Vec<String> {
        self.text(name).map(|text| text.split(',').map(str::to_owned).collect()).unwrap_or_default()
    }

    fn in_home(&self, name: &str) -> Option<PathBuf> {
        Some(self.home.as_ref()?.join(name)).filter(|path| path.exists())
    }

    /// The file that the parameter names, or else the `default` in the home directory, if that exists.
    pub(super) fn file(&self, name: &str, default: &str) -> Option<PathBuf> {
        self.bytes(name).map(|path| PathBuf::from(OsStr::from_bytes(path))).or_else(|| self.in_home(default))
    }

    pub(super) fn user(&self) -> Option<String> {
        self.text("user").or_else(|| self.login.clone())
    }

    /// The password for a server. An error says why the password file does not count.
    pub(super) fn password(&self, host: &str, port: u16) -> std::result::Result<Option<Vec<u8>>, String> {
        if let Some(password) = self.bytes("password") {
            return Ok(Some(password.to_vec()));
        }
        let Some(path) = self.file("passfile", ".pgpass") else { return Ok(None) };
        let ignored = |why: String| format!("the password file {} is ignored: {why}", path.display());
        let about = path.metadata().map_err(|error| ignored(error.to_string()))?;
        if !about.is_file() || about.mode() & 0o077 != 0 {
            return Err(ignored("it must be a regular file with the permissions 0600".to_owned()));
        }
        let file = files::read(&path).map_err(|error| ignored(error.to_string()))?;
        let user = self.user().unwrap_or_default();
        let database = self.text("dbname").unwrap_or_else(|| user.clone());
        Ok(syntax::password(&file, [host, port.to_string().as_str(), database.as_str(), user.as_str()]))
    }
}
