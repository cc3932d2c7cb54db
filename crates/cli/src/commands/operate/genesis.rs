//! `quorate genesis`: creates, shows and checks the file that defines a ledger.

mod documents;
mod mistakes;
pub(super) mod named_keys;
mod rights;
mod warnings;

use crate::commands::operate::card::Cards;
use crate::commands::operate::key::MemberFile;
use crate::context::{Context, read_genesis};
use crate::failure::{Failure, Result};
use crate::governance::addresses::warn;
use crate::governance::raising::reports::{first_command, option_for};
use crate::governance::setup::application_has_versions;
use crate::names::word;
use crate::options::NewLedger;
use crate::runtime::online;
use crate::safe_files;
use crate::schema::{Hash, Schema};
use crate::text_files;
use clap::{Args, Subcommand};
use documents::{
    Checked, Created, Described, GENESIS_CHECK, GENESIS_HASH, GENESIS_NEW, GENESIS_SHOW, Hashed, parameters,
};
use futures_util::future::join_all;
pub(super) use mistakes::refuse_slips;
use mistakes::{Intended, refuse_mistakes};
use quorate_client::TrustRoot;
use quorate_crypto::{Claim, Ed25519Verifier, Rule, Verifier, public_key_from_text, public_key_to_text};
use quorate_ledger::LedgerError;
use quorate_ledger::reopen::{has_opening, listed_clients};
use quorate_proof::genesis_file;
use quorate_system::wall_ms;
use quorate_types::{
    ErrorCode, Genesis, GenesisMember, LedgerTime, Parameters, PublicKey, RegistryMode, Signature,
};
use std::path::{Path, PathBuf};
use warnings::warnings;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a genesis from the public keys of its members
    ///
    /// The ledger is private. If several organisations share it, the client of each card may read
    /// everything, but write only below its organisation's name. A single organisation's clients may do
    /// everything.
    New(NewGenesis),
    /// Show a genesis: its members, rules and roles, and how many faulty members it tolerates
    Show {
        /// Genesis file; by default the genesis of the ledger in use
        file: Option<PathBuf>,
    },
    /// Print the ledger id, which is a hash of everything in the genesis except the addresses
    Hash {
        /// Genesis file; by default the genesis of the ledger in use
        file: Option<PathBuf>,
    },
    /// Check that a genesis is valid, and has no mistake that would last
    Check(CheckGenesis),
}

#[derive(Clone, Debug, Args)]
pub(crate) struct CheckGenesis {
    /// Genesis file, or - to read from stdin
    file: PathBuf,
    /// Also check that the genesis has exactly the members, operators, clients and roles that these cards give
    #[arg(value_name = "CARD")]
    cards: Vec<PathBuf>,
    /// Accept this number of faulty members, although the ledger could tolerate more
    #[arg(long, value_name = "F")]
    faults: Option<u16>,
    /// Accept this number of approvals for a change, although it is no majority of the operators
    #[arg(long, value_name = "COUNT")]
    approvals: Option<u16>,
    /// Accept two clients, or two operators, whose names are or look the same
    #[arg(long)]
    allow_same_name: bool,
    /// Accept that every key may write everything, although the cards are of several organisations
    #[arg(long)]
    open: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct NewGenesis {
    /// Name of the ledger
    #[arg(long, alias = "chain-name")]
    pub(crate) name: String,
    /// A member's card from `setup keys`. It adds the member with TLS, and its organisation's operator and client
    #[arg(value_name = "CARD")]
    pub(crate) cards: Vec<PathBuf>,
    /// A member's member.toml file, followed by the address that other members connect to
    #[arg(long = "member", required_unless_present = "cards", value_name = "MEMBER.toml@HOST:PORT")]
    pub(crate) members: Vec<String>,
    /// A client that may read and write everything. KEY is a public key (qpk1...), or a file that holds one. Clients
    /// without a NAME are called client0, client1 and so on
    #[arg(long = "client", value_name = "[NAME=]KEY")]
    pub(crate) clients: Vec<String>,
    /// An operator, given like a client. Operators approve changes of the ledger
    #[arg(long = "operator", value_name = "[NAME=]KEY")]
    pub(crate) operators: Vec<String>,
    /// How many operators must approve a change; by default more than half
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) approvals: Option<u16>,
    /// Accept two clients, or two operators, whose names are or look the same
    #[arg(long)]
    pub(crate) allow_same_name: bool,
    #[command(flatten)]
    pub(crate) ledger: NewLedger,
    /// Give each --member an http:// address, for client APIs without TLS
    #[arg(long)]
    pub(crate) plain: bool,
    /// Give each --member an https:// address, which is the default
    #[arg(long, hide = true, conflicts_with = "plain")]
    pub(crate) https: bool,
    /// Allow 8 ms for a signature instead of 1 ms, by more frequent checkpoints. Choose this if any vote key
    /// will be behind an agent: it cannot be changed later
    #[arg(long)]
    pub(crate) slow_signers: bool,
    /// File to write the genesis to
    #[arg(long, default_value = "genesis.toml")]
    pub(crate) out: PathBuf,
}

pub(crate) fn run(context: &Context, command: Command) -> Result {
    match command {
        Command::New(options) => new(context, options),
        Command::Show { file } => {
            let trust = given_or_in_use(context, file.as_deref())?;
            check_block_0(trust.genesis())?;
            context.output.data(&GENESIS_SHOW.of(&Described::of(&trust)), || whole_text(&trust));
            Ok(())
        }
        Command::Hash { file } => {
            let ledger = given_or_in_use(context, file.as_deref())?.ledger();
            let document = GENESIS_HASH.of(&Hashed { ledger: Hash::of(ledger) });
            context.output.data(&document, || ledger.to_string());
            Ok(())
        }
        Command::Check(options) => check(context, &options),
    }
}

fn check(context: &Context, options: &CheckGenesis) -> Result {
    let &CheckGenesis { faults, approvals, allow_same_name, open, .. } = options;
    let trust = read_genesis(&options.file)?;
    let (genesis, has_cards) = (trust.genesis(), !options.cards.is_empty());
    check_block_0(genesis)?;
    if has_cards {
        let cards = Cards::read(&options.cards)?;
        cards.check(genesis)?;
        rights::check(&trust, &cards, open)?;
    }
    refuse_slips(genesis)?;
    refuse_mistakes(genesis, Intended { faults, approvals, allow_same_name }, wall_ms())?;
    let checked = Checked { genesis: Described::of(&trust), valid: true, warnings: own_warnings(genesis) };
    context.output.data(&GENESIS_CHECK.of(&checked), || format!("valid\n{}", whole_text(&trust)));
    note(context, &checked.warnings);
    // A node cannot reach a member at a wrong address, so look for one before any node starts.
    let peers = genesis.members.iter().filter(|_| has_cards);
    online(async { Ok(join_all(peers.map(|member| warn(context, Some(&member.peer), None))).await) })?;
    Ok(())
}

fn new(context: &Context, options: NewGenesis) -> Result {
    let scheme = if options.plain { "http" } else { "https" };
    let cards = Cards::read(&options.cards)?;
    let mut members = cards.distinct(|card| &card.member);
    for text in &options.members {
        members.push(read_member(text, scheme)?);
    }
    let clients =
        [cards.distinct(|card| &card.client), named_keys::read("client", &options.clients)?].concat();
    let operators =
        [cards.distinct(|card| &card.operator), named_keys::read("operator", &options.operators)?].concat();
    let NewGenesis { ledger, approvals, allow_same_name, .. } = options;
    let usual = Genesis::new(&options.name, LedgerTime(wall_ms()), members);
    let genesis = Genesis {
        app: ledger.app,
        faults: ledger.faults.unwrap_or(usual.faults),
        allow_crash_only: ledger.allow_crash_only || ledger.standby,
        standby: ledger.standby,
        parameters: match options.slow_signers {
            true => Parameters { checkpoint_every: 16, window: 32, ..Parameters::default() },
            false => Parameters::default(),
        },
        approvals: approvals.unwrap_or(mistakes::majority(operators.len())),
        clients,
        operators,
        registry: ledger.registry.or(RegistryMode::Private),
        ..usual
    };
    if genesis.standby && genesis.operators.is_empty() {
        return Err(Failure::new(ErrorCode::BadGenesis)
            .what("--standby needs an operator")
            .why("only operators can make the standby the primary")
            .fix("name one: --operator NAME=KEY"));
    }
    refuse_slips(&genesis)?;
    let trust = TrustRoot::from_genesis(rights::add(genesis, &cards)?).map_err(|error| {
        Failure::new(ErrorCode::BadGenesis)
            .what("no valid genesis can be created with these options")
            .why(error.to_string())
            .fix("check that no member is missing, and correct the options")
    })?;
    let genesis = trust.genesis();
    refuse_mistakes(genesis, Intended { faults: ledger.faults, approvals, allow_same_name }, wall_ms())?;
    check_block_0(genesis)?;
    create(context, &trust, &options.out)?;
    if genesis.members.len() == 2 && !genesis.standby {
        context.output.note(
            "this ledger stops while either member is away; with --standby, the first goes on without the second",
        );
    }
    if application_has_versions(genesis) {
        context.output.note(format!(
            "the application begins with version 1 of its own rules; once all members run, reach the newest: \
             quorate rules {}{} --key OPERATOR.pem",
            first_command(genesis),
            option_for(&genesis.app)
        ));
    }
    Ok(())
}

/// Fails unless this program knows the rules of `genesis`, and they allow its changes.
fn check_block_0(genesis: &Genesis) -> Result {
    quorate_ledger::genesis_header(genesis).map(drop).map_err(|error| {
        let (code, why) = match error {
            LedgerError::Rules(unknown) => (ErrorCode::ProgramTooOld, unknown.to_string()),
            LedgerError::Genesis(error) => (ErrorCode::BadGenesis, error.to_string()),
            other => (ErrorCode::BadGenesis, other.to_string()),
        };
        Failure::new(code).what("no ledger can begin with this genesis").why(why)
    })
}

/// Reads the genesis from `file`. If `file` is `None`, returns the genesis of the ledger that the
/// CLI is configured to use.
fn given_or_in_use(context: &Context, file: Option<&Path>) -> Result<TrustRoot> {
    match file {
        Some(file) => read_genesis(file),
        None => context.trust(),
    }
}

pub(super) fn public_key(text: &str) -> Result<PublicKey> {
    public_key_from_text(text.trim()).map_err(|error| {
        Failure::new(ErrorCode::BadKey)
            .what(error.to_string())
            .why("a letter is missing or wrong")
            .fix("use the replica's unchanged member.toml")
    })
}

/// Reads a member given as `MEMBER.toml@HOST:PORT`. The file must be signed with both the member's
/// vote key and its transport key, as proof that the member possesses them (G5).
pub(super) fn read_member(text: &str, scheme: &str) -> Result<GenesisMember> {
    let (path, address) = text.rsplit_once('@').ok_or_else(|| {
        Failure::input(format!("{text:?} is not a member"), "a member is given as MEMBER.toml@HOST:PORT")
            .fix("write it like this: --member alice/member.toml@10.0.0.1:7238")
    })?;
    let path = Path::new(path);
    let content = text_files::read(path)?;
    let member: MemberFile = toml::from_str(&content).map_err(|error| {
        Failure::input(format!("{} cannot be read", path.display()), error.to_string())
            .fix("use the replica's unchanged member.toml; to create one: quorate key new --role replica")
    })?;
    member_of(path, member, address, scheme)
}

/// The member at `address` whose keys are in `member`, from the file at `path`.
pub(super) fn member_of(
    path: &Path,
    member: MemberFile,
    address: &str,
    scheme: &str,
) -> Result<GenesisMember> {
    let (vote, transport) = (public_key(&member.vote)?, public_key(&member.transport)?);
    for (which, key, proof) in
        [("vote", vote, &member.vote_proof), ("transport", transport, &member.transport_proof)]
    {
        if !proves(key, &member, proof) {
            return Err(Failure::new(ErrorCode::BadKey)
                .what(format!("{}: the owner of the {which} key did not sign this file", path.display()))
                .why("the key's signature in the file (its proof of possession) does not verify")
                .fix(
                    "create the keys and this file again on the member's machine: quorate key new --role \
                     replica",
                ));
        }
    }
    Ok(GenesisMember {
        name: member.name,
        vote,
        transport,
        peer: address.to_owned(),
        api: format!("{scheme}://{address}"),
    })
}

fn proves(key: PublicKey, member: &MemberFile, proof: &str) -> bool {
    let Ok(signature) = proof.parse::<Signature>() else { return false };
    Ed25519Verifier.verify(&[Claim::new(key, member.signed_bytes(), signature, Rule::Strict)]) == [true]
}

fn create(context: &Context, trust: &TrustRoot, out: &Path) -> Result {
    if out.exists() {
        return Err(Failure::new(ErrorCode::AlreadyInitialised)
            .what(format!("{} exists", out.display()))
            .why("an existing genesis is never overwritten")
            .fix("choose another file: --out FILE"));
    }
    safe_files::write(out, genesis_file::print(trust.genesis())).map_err(|error| Failure::io(out, &error))?;
    let warnings = own_warnings(trust.genesis());
    let created = Created { genesis: Described::of(trust), file: out.display().to_string(), warnings };
    context.output.data(&GENESIS_NEW.of(&created), || text(trust));
    note(context, &created.warnings);
    Ok(())
}

fn note(context: &Context, warnings: &[String]) {
    for warning in warnings {
        context.output.note(format!("warning: {warning}"));
    }
}

/// The warnings about `genesis`, and its mistakes. For a reopening, which inherits them and must go on.
pub(super) fn all_warnings(genesis: &Genesis) -> Vec<String> {
    let mistakes = mistakes::mistakes(genesis, Intended::thresholds_of(genesis), wall_ms());
    mistakes.iter().map(ToString::to_string).chain(own_warnings(genesis)).collect()
}

fn own_warnings(genesis: &Genesis) -> Vec<String> {
    let applications = quorate_ledger::applications();
    let names: Vec<String> = applications.iter().map(|application| application.name().to_owned()).collect();
    warnings(genesis, &names)
}

fn text(trust: &TrustRoot) -> String {
    let genesis = trust.genesis();
    let mut lines = vec![
        format!("ledger   {}", word(&genesis.name)),
        format!("id       {}", trust.ledger()),
        format!("created  {}", crate::output::time(genesis.created.0)),
        format!("quorum   {}", trust.members().quorums().explain()),
    ];
    lines.extend(has_opening(genesis).then(|| "begins   with the last state of another ledger".to_owned()));
    lines.extend(pair_line(genesis));
    for member in &genesis.members {
        lines.push(format!(
            "member   {}  {}  {}",
            word(&member.name),
            word(&member.peer),
            public_key_to_text(&member.vote)
        ));
    }
    for operator in &genesis.operators {
        lines.push(format!("operator {}  {}", word(&operator.name), public_key_to_text(&operator.key)));
    }
    lines.push(format!(
        "changes  {} of {} operators must approve a change of the members",
        genesis.approvals.max(1),
        genesis.operators.len()
    ));
    let registry = match genesis.registry {
        RegistryMode::Open => "any key may send transactions".to_owned(),
        RegistryMode::Closed => {
            format!("{} registered keys may send transactions", listed_clients(genesis).len())
        }
        RegistryMode::Private => {
            format!(
                "{} registered keys may send transactions; only these and the operators may read",
                listed_clients(genesis).len()
            )
        }
    };
    lines.push(format!("clients  {registry}"));
    // A reopened ledger has the rules and roles of the state that it begins with.
    if !has_opening(genesis) {
        lines.push(format!("rules    version {}", genesis.rules));
        lines.push(format!("roles    {}", rights::summary(genesis)));
    }
    lines.join("\n")
}

/// The line that names the roles, if `genesis` has a standby.
pub(super) fn pair_line(genesis: &Genesis) -> Option<String> {
    genesis.standby.then(|| match &genesis.members[..] {
        [primary, standby] => {
            format!(
                "pair     {} is the primary, and {} the standby",
                word(&primary.name),
                word(&standby.name)
            )
        }
        _ => "pair     while there are two members, the first is the primary, and the second the standby"
            .to_owned(),
    })
}

/// Like [`text`], followed by everything else that the members agree to.
fn whole_text(trust: &TrustRoot) -> String {
    let genesis = trust.genesis();
    let mut lines = vec![text(trust)];
    for client in listed_clients(genesis) {
        lines.push(format!("client   {}  {}", word(&client.name), public_key_to_text(&client.key)));
    }
    lines.extend(rights::texts(trust).iter().map(|change| format!("at first {change}")));
    for member in &genesis.members {
        let (name, api, key) = (word(&member.name), word(&member.api), public_key_to_text(&member.transport));
        lines.push(format!("gateway  {name}  {api}  transport key {key}"));
    }
    lines.push(format!("app      {}", word(&genesis.app)));
    let defaults = parameters(&Genesis::new("", genesis.created, Vec::new()));
    for (key, value) in parameters(genesis) {
        let default = defaults.get(&key).filter(|default| **default != value);
        let changed = default.map(|default| format!("  (changed; the default is {default})"));
        lines.push(format!("param    {key} = {value}{}", changed.unwrap_or_default()));
    }
    lines.join("\n")
}

pub(super) const DOCUMENTS: &[Schema] =
    &[GENESIS_NEW.schema(), GENESIS_SHOW.schema(), GENESIS_HASH.schema(), GENESIS_CHECK.schema()];

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_crypto::{Ed25519Signer, Signer};
    use quorate_types::NamedKey;

    fn example() -> Genesis {
        let key = |seed| Ed25519Signer::from_seed(&[seed; 32]).public_key();
        let member = |name: &str, seed| GenesisMember::new(name.to_owned(), key(seed), key(seed + 100));
        let members = vec![member("alice", 1), member("dave\u{1b}[2K\rclients  1", 2)];
        let mut genesis = Genesis::new("trade", LedgerTime(1), members);
        genesis.allow_crash_only = true;
        genesis.operators = vec![NamedKey { name: "op".to_owned(), key: key(3) }];
        genesis.approvals = 2;
        genesis
    }

    /// Members check that they agree on a genesis by comparing their printouts of it. So a name
    /// that contains control characters must not be able to add fake lines to the printout.
    #[test]
    fn the_text_shows_what_members_agree_on() {
        let trust = TrustRoot::from_genesis(example()).unwrap();
        let text = text(&trust);
        assert!(text.contains("2 of 1 operators must approve"), "{text}");
        assert!(text.contains(&public_key_to_text(&trust.genesis().operators[0].key)), "{text}");
        assert_eq!(text.lines().filter(|line| line.starts_with("clients")).count(), 1, "{text}");
        assert!(!text.contains('\u{1b}') && !text.contains('\r'), "{text}");
    }

    #[test]
    fn slips_are_refused_before_the_genesis_exists() {
        let mut genesis = example();
        assert!(refuse_slips(&genesis).unwrap_err().sentence().contains("control characters"));
        genesis.members[1].name = "dave".to_owned();
        assert!(refuse_slips(&genesis).is_ok());
        genesis.members[1].peer = "10.0.0.1".to_owned();
        assert!(refuse_slips(&genesis).unwrap_err().sentence().contains("no port"));
    }

    #[test]
    fn a_check_shows_every_key_and_parameter() {
        let mut genesis = example();
        let key = Ed25519Signer::from_seed(&[9; 32]).public_key();
        genesis.clients = vec![NamedKey { name: "shop\n".to_owned(), key }];
        genesis.parameters.depth = 3;
        let trust = TrustRoot::from_genesis(genesis.clone()).unwrap();
        let (text, document) = (whole_text(&trust), GENESIS_SHOW.of(&Described::of(&trust)));
        for line in [
            &format!("client   \"shop\\n\"  {}", public_key_to_text(&key)),
            "app      kv",
            "param    depth = 3  (changed; the default is 8)",
            "param    tick = \"500ms\"",
        ] {
            assert!(text.lines().any(|shown| shown == line), "{line} in {text}");
        }
        assert!(text.contains(&public_key_to_text(&genesis.members[0].transport)), "{text}");
        assert_eq!(document["client_keys"][0]["key"], public_key_to_text(&key));
        assert_eq!(document["parameters"]["depth"], 3);
    }

    #[test]
    fn a_reopening_is_warned_of_the_mistakes_that_it_inherits() {
        let mut genesis = example();
        let key = Ed25519Signer::from_seed(&[9; 32]).public_key();
        genesis.operators.push(NamedKey { name: "OP".to_owned(), key });
        assert!(all_warnings(&genesis).iter().any(|warning| warning.contains("op and OP")));
        assert!(TrustRoot::from_genesis(genesis).is_ok());
    }
}
