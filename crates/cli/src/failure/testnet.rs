//! Adds to the errors of a testnet the commands and options that mend them.

use super::Failure;
use quorate_testnet::Error;

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Io { path, source } => Self::io(&path, &source),
            Error::Listen { protocol, address, source } => Self::listen(protocol, address, &source),
            Error::Key(error) => error.into(),
            Error::Node(error) => error.into(),
            Error::Client(error) => error.into(),
            error => Self {
                what: Some(error.to_string()),
                why: error.why(),
                fix: Vec::from_iter(fix(&error)),
                ..Self::new(error.code())
            },
        }
    }
}

/// Returns `None` if the default of the error's code fits.
fn fix(error: &Error) -> Option<String> {
    Some(match error {
        Error::NotFound { dir } => format!("create one: quorate testnet new {}", dir.display()),
        Error::Unreadable { .. } => {
            "correct the file, or create a new testnet: quorate testnet new DIR".to_owned()
        }
        Error::NotEmpty { .. } => "choose another directory".to_owned(),
        Error::BadQuorums { .. } => "choose other numbers: -n and --faults".to_owned(),
        Error::BadGenesis { .. } => "correct the options".to_owned(),
        Error::OutOfPorts => "choose a lower first port".to_owned(),
        Error::PortTaken { .. } => {
            "stop that process, or choose other ports (0 for any free ports): quorate \
                                    testnet new --base-port PORT, or quorate dev --port PORT"
                .to_owned()
        }
        Error::NoReplica { .. } => "choose one of these".to_owned(),
        Error::AlreadyUp { dir, .. } => format!("quorate testnet down {}", dir.display()),
        Error::NotRunning { dir } => format!("quorate testnet up {}", dir.display()),
        Error::BadAnswer { .. } => "stop the testnet with the version of quorate that started it".to_owned(),
        Error::Refused { .. } => "to see what runs: quorate testnet status".to_owned(),
        Error::NotStarted { .. } => {
            "correct this error, then start the replica: quorate testnet start NODE".to_owned()
        }
        Error::NoCommit { dir, .. } => format!("quorate testnet logs --dir {}", dir.display()),
        Error::SlowLinks { .. } => "choose a shorter --delay or a higher --rate".to_owned(),
        Error::Silent { dir, .. } => {
            format!("start the replica: quorate testnet start NUMBER --dir {}", dir.display())
        }
        Error::NotRecovered { .. } => "quorate why".to_owned(),
        Error::Violation(_) => "keep the testnet's directory, and report this with the run's seed".to_owned(),
        _ => return None,
    })
}
