//! `quorate setup`: makes the files with which an organisation founds or joins a ledger.

use super::card::{Card, CardFile, Cards, certificates_in};
use super::key::{agent, new_key, new_member};
use super::tls::{self, NodeCertificate};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::founding::client_name;
use crate::names::{check_new, word, words};
use crate::schema::{Document, Hash, Schema};
use crate::{safe_files, text_files};
use clap::{Args, Subcommand};
use quorate_api::Authorities;
use quorate_crypto::{KeyError, Signer, public_key_to_text};
use serde::Serialize;
use std::path::{Path, PathBuf};
use utoipa::ToSchema;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a member's directory, its organisation's keys, and the card to send to the others
    #[command(
        after_help = "Example:\n  quorate setup keys alice --host alice.example.com\n\nThe command works in the \
                            present directory. It uses the operator.pem, client.pem and ca.pem that are there, and \
                            creates those that are not."
    )]
    Keys(Keys),
    /// Write the authorities of the members' cards to trust.pem, and print a checksum of the cards
    Trust {
        /// The cards of all members
        #[arg(required = true, value_name = "CARD")]
        cards: Vec<PathBuf>,
        /// File to write; the command replaces it
        #[arg(long, default_value = "trust.pem")]
        out: PathBuf,
    },
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Keys {
    /// Name of the member, and of its new directory
    #[arg(value_name = "NAME")]
    member: String,
    /// DNS name or IP address at which members and clients reach the node
    #[arg(long, value_parser = tls::host)]
    host: String,
    /// Port of the node, for UDP and TCP
    #[arg(long, default_value_t = 7238, value_parser = clap::value_parser!(u16).range(1..))]
    port: u16,
    /// Name of the operator; the first client is NAME-app. By default that in an earlier card with
    /// this operator, or else the member's name
    #[arg(long, value_name = "NAME")]
    organisation: Option<String>,
    #[command(flatten)]
    agent: agent::Options,
}

pub(crate) fn run(context: &Context, command: &Command) -> Result {
    match command {
        Command::Keys(options) => keys(context, options),
        Command::Trust { cards, out } => trust(context, &Cards::read(cards)?, out),
    }
}

fn keys(context: &Context, options: &Keys) -> Result {
    let Keys { member: name, host, port, .. } = options;
    let organisation =
        &options.organisation.clone().or_else(|| known_organisation(context)).unwrap_or_else(|| name.clone());
    [name, organisation, &client_name(organisation)].into_iter().try_for_each(|name| check_new(name))?;
    let (dir, card) = (Path::new(name), Path::new("cards").join(format!("{name}.toml")));
    if dir.file_name() != Some(dir.as_os_str()) || name == "cards" {
        return Err(Failure::input(
            format!("{} cannot be the member's name", word(name)),
            "it also names a new directory here",
        )
        .only_fix("choose a name like alice"));
    }
    if let Some(taken) = [dir, &card].into_iter().find(|path| path.symlink_metadata().is_ok()) {
        return Err(Failure::from(KeyError::Exists(taken.display().to_string())).only_fix(format!(
            "choose another name; or, if no genesis has these keys yet, delete {} and {}",
            dir.display(),
            card.display()
        )));
    }
    if Path::new("ca.pem").exists() != Path::new("ca-key.pem").exists() {
        return Err(Failure::input(
            "only one of ca.pem and ca-key.pem is here",
            "an authority consists of both",
        )
        .only_fix("bring the other back, or move this one away to create a new authority"));
    }
    let (vote, mut files) = (options.agent.reference(context)?, Vec::new());
    let mut public = |file: &str| -> Result<String> {
        let path = Path::new(file);
        let key = match path.exists() {
            true => context.read_key(path)?.public_key(),
            false => new_key(context, path).inspect(|_| files.push(file.to_owned()))?.public_key(),
        };
        Ok(public_key_to_text(&key))
    };
    let (operator, client) = (public("operator.pem")?, public("client.pem")?);
    let certificate =
        NodeCertificate { hosts: vec![host.clone()], out: dir.to_owned(), ca: PathBuf::new(), days: 365 };
    files.extend(tls::issue(context, &certificate, !Path::new("ca.pem").exists())?.0);
    let (member, keys) = new_member(context, dir, name, vote)?;
    let address = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    let authority = certificates_in(&text_files::read(Path::new("ca.pem"))?)
        .map_err(|why| Failure::input("ca.pem is unusable", why))?;
    let text = CardFile {
        card: 1,
        organisation: organisation.clone(),
        address,
        operator,
        client,
        authority,
        member,
    }
    .text();
    std::fs::create_dir_all("cards").map_err(|error| Failure::io(Path::new("cards"), &error))?;
    let config = dir.join("quorate.toml");
    let is_encrypted = context.global.passphrase_file.is_some();
    for (path, text) in [(&config, configuration(*port, is_encrypted)), (&card, text)] {
        safe_files::create(path, text.as_bytes(), safe_files::PUBLIC)
            .map_err(|error| Failure::io(path, &error))?;
    }
    files.extend(keys.iter().chain([&config, &card]).map(|path| path.display().to_string()));
    let made = Made { files, card: card.display().to_string() };
    context.output.data(&SETUP_KEYS.of(&made), || made.files.join("\n"));
    if is_encrypted {
        context.output.note(format!(
            "the node reads its passphrase from the file {PASSPHRASE} in its directory: put it there"
        ));
    }
    context
        .output
        .note(format!("next: send {} to the other organisations; keep the .pem files secret", made.card));
    Ok(())
}

/// The name that the cards in this directory give its operator.
fn known_organisation(context: &Context) -> Option<String> {
    let own = context.read_key(Path::new("operator.pem")).ok()?.public_key();
    let mut cards =
        Path::new("cards").read_dir().ok()?.flatten().filter_map(|entry| Card::in_file(&entry.path())?.ok());
    cards.find(|card| card.operator.key == own).map(|card| card.operator.name)
}

/// The file in which the node finds the passphrase of its keys.
const PASSPHRASE: &str = "passphrase";

/// The `quorate.toml` of a node with TLS.
fn configuration(port: u16, is_encrypted: bool) -> String {
    let passphrase =
        if is_encrypted { format!("key-passphrase-file = \"{PASSPHRASE}\"\n") } else { String::new() };
    format!(
        "[node]\ngenesis = \"genesis.toml\"\n{passphrase}\n\
         [api]\nlisten = \"[::]:{port}\"\ntls-cert = \"tls.pem\"\ntls-key = \"tls-key.pem\"\n\n\
         [peer]\nlisten = \"[::]:{port}\"\ngateways-trust = \"trust.pem\"\n"
    )
}

/// Adds to `authorities` those of their revocation lists that only the file `old` has.
fn with_lists_of(old: &Path, mut authorities: String) -> Result<String> {
    let text =
        old.is_file().then(|| std::fs::read(old)).transpose().map_err(|error| Failure::io(old, &error))?;
    let Some(text) = text.filter(|text| String::from_utf8_lossy(text).replace('\0', "").contains(tls::LIST))
    else {
        return Ok(authorities);
    };
    let found = Authorities::parse(&text).map_err(|why| {
        Failure::input(format!("the revocation lists in {} cannot be kept", old.display()), why)
            .only_fix("delete the file, repeat the command, and append the lists again")
    })?;
    for list in found.lists().iter().map(|der| tls::pem(tls::LIST, der)) {
        // A list goes when its authority does.
        if !authorities.contains(&list)
            && Authorities::parse(format!("{authorities}{list}").as_bytes()).is_ok()
        {
            authorities += &list;
        }
    }
    Ok(authorities)
}

fn trust(context: &Context, cards: &Cards, out: &Path) -> Result {
    let text = with_lists_of(out, cards.distinct(|card| &card.authority).concat())?;
    safe_files::write(out, &text).map_err(|error| Failure::io(out, &error))?;
    let own = text_files::read(Path::new("ca.pem")).ok().and_then(|own| certificates_in(&own).ok());
    if own.is_some_and(|own| !text.contains(&own)) {
        context.output.note("warning: no card has the authority in ca.pem; if that is your new one, put its text into your card as `authority`");
    }
    let members = Vec::from_iter(cards.0.iter().map(|card| card.member.name.clone()));
    let (file, checksum) = (out.display().to_string(), cards.checksum());
    let text = format!(
        "{file} has the authorities of {}\nchecksum of the cards: {checksum}",
        words(members.iter().map(String::as_str))
    );
    context.output.data(&SETUP_TRUST.of(&Trusted { file, members, checksum: Hash::of(checksum) }), || text);
    Ok(())
}

#[derive(Serialize, ToSchema)]
struct Made {
    /// The files that the command has created.
    files: Vec<String>,
    card: String,
}

#[derive(Serialize, ToSchema)]
struct Trusted {
    file: String,
    members: Vec<String>,
    checksum: Hash,
}

const SETUP_KEYS: Document<Made> = Document::new("setup.keys");
const SETUP_TRUST: Document<Trusted> = Document::new("setup.trust");

pub(super) const DOCUMENTS: &[Schema] = &[SETUP_KEYS.schema(), SETUP_TRUST.schema()];
