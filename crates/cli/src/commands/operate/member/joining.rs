//! How a node becomes a member. Its organisation signs a request, and an operator proposes that
//! request from any machine. If one person holds all keys, `member add --dir` does both steps.

use super::documents::{MEMBER_REQUEST, Requested};
use super::request;
use super::{AFTER_THE_EPOCH, addresses, bad_address, client, pair, propose, ready, store};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::governance::current;
use crate::governance::overrides::Risks;
use crate::governance::wait::Wait;
use crate::lookalikes::look;
use crate::names::{check_new, word, words};
use crate::options::NodeFile;
use clap::Args;
use quorate_api::server::Host;
use quorate_client::governance::{Request, Seating, joiner};
use quorate_client::{Client, Membership};
use quorate_crypto::public_key_to_text;
use quorate_custody::SigningKey;
use quorate_node::{FileConfig, Keys};
use quorate_types::genesis::address::{api_fault, peer_fault};
use quorate_types::{Change, ErrorCode, Joiner, LedgerId, Refusal, rules};
use std::net::SocketAddr;
use std::path::PathBuf;

/// The options that describe the node of a new member.
#[derive(Clone, Debug, Args)]
pub(crate) struct NewNode {
    #[command(flatten)]
    pub(super) file: NodeFile,
    /// Address at which the other members reach the node
    #[arg(long, value_name = "HOST:PORT", required_unless_present = "instead")]
    peer: Option<String>,
    /// URL of the node's client API; by default the address of --peer with https://, or with http:// if
    /// the node has no TLS, and is on loopback or has api.plain
    #[arg(long, value_name = "URL", requires = "peer")]
    api: Option<String>,
    /// Name of the member; by default the name in the node's member.toml
    #[arg(long, requires = "peer")]
    name: Option<String>,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Add {
    /// File that `member request` wrote on the new member's machine
    #[arg(id = "instead", value_name = "REQUEST", conflicts_with_all = ["peer", "api", "name", "dir"])]
    request: Option<PathBuf>,
    #[command(flatten)]
    node: NewNode,
    /// Existing member that the new node replaces
    #[arg(long, value_name = "NAME")]
    replace: Option<String>,
    /// Number of faulty members to tolerate after the change; by default as many as the members then
    /// allow, and unchanged with --replace
    #[arg(long)]
    faults: Option<u16>,
    /// Statement that `member ready` printed on the new member's machine. By default, the command
    /// fetches the statement from the new member's client API
    #[arg(long, value_name = "TEXT")]
    ready: Option<String>,
    #[command(flatten)]
    risks: Risks,
    #[command(flatten)]
    wait: Wait,
}

impl NewNode {
    /// Describes the node, and signs the description with the node's keys.
    fn describe(&self, context: &Context, config: &FileConfig, keys: &Keys) -> Result<Joiner> {
        let peer = self.peer.clone().unwrap_or_default();
        let api = self.api.clone().unwrap_or_else(|| usual_api(&peer, config));
        let store = store(&config.node.dir)?;
        let name = self.name.clone().or_else(|| keys.name_in_file()).unwrap_or(store.node);
        check_fields(&name, &peer, &api)?;
        if !store.must_be_named {
            return Err(Failure::new(ErrorCode::AlreadyInitialised)
                .what(format!(
                    "the data directory {} belongs to a member that the genesis names",
                    config.node.dir.display()
                ))
                .why(
                    "a joining node needs a data directory created with --join, so that it does not vote \
                     until the members admit the node",
                )
                .fix("create a new data directory: quorate node init --dir DIR --join"));
        }
        if let Some(doubt) = unreachable_at(&peer, config.peer.listen) {
            context.output.note(doubt);
        }
        let (ledger, (vote, transport)) = (keys.trust().ledger(), keys.in_use());
        Ok(vote.signing(|vote| joiner(&ledger, (name, store.id), (vote, transport), (peer, api)))?)
    }
}

/// The URL of the client API of a node with `config`, if it has the address of `peer`.
fn usual_api(peer: &str, config: &FileConfig) -> String {
    let is_plain = config.api.tls_cert.is_none() && (config.api.plain || Host::of(peer) == Host::ThisMachine);
    format!("{}://{peer}", if is_plain { "http" } else { "https" })
}

/// Warns if a node that listens on `listen` would get no packets that are sent to `peer`. Nothing else
/// finds this slip before the node is a member. A router or a container may forward the packets, so it
/// is no error.
fn unreachable_at(peer: &str, listen: SocketAddr) -> Option<String> {
    let (_, port) = peer.rsplit_once(':')?;
    let is_other_port = listen.port() != 0 && port.parse() != Ok(listen.port());
    let is_remote = peer.parse::<SocketAddr>().is_ok_and(|peer| !peer.ip().is_loopback());
    (is_other_port || (is_remote && listen.ip().is_loopback())).then(|| {
        format!(
            "warning: members will send to {peer}, but peer.listen is {listen}. Unless something forwards \
             the packets, correct one of the two: the node could not vote"
        )
    })
}

/// Fails if others could not type the name of a member, or could not connect to its addresses.
pub(super) fn check_fields(name: &str, peer: &str, api: &str) -> Result {
    check_new(name)?;
    let most = rules::newest().max_address_bytes;
    for (option, address, fault) in [("--peer", peer, peer_fault(peer)), ("--api", api, api_fault(api))] {
        let too_long = (address.len() > most).then(|| format!("it has more than {most} bytes"));
        if let Some(fault) = fault.or(too_long) {
            return Err(bad_address(option, address, fault));
        }
    }
    Ok(())
}

/// `member request`, for a new member.
pub(super) fn request(context: &Context, node: &NewNode) -> Result {
    let config = context.config_with_keys(&node.file)?;
    let keys = Keys::load(&config)?;
    print_request(context, &keys.trust().ledger(), &node.describe(context, &config, &keys)?, keys.in_use().0)
}

/// Prints the request for `joiner`, signed with `signer`.
pub(super) fn print_request(
    context: &Context,
    ledger: &LedgerId,
    joiner: &Joiner,
    signer: &SigningKey,
) -> Result {
    let text = signer.signing(|signer| Request::write(ledger, joiner, signer))?;
    let vote = public_key_to_text(&joiner.vote);
    let document = MEMBER_REQUEST.of(&Requested {
        request: text.clone(),
        name: joiner.name.clone(),
        vote: vote.clone(),
    });
    context.output.data(&document, || text.clone());
    context.output.note(format!(
        "next: keep the node running, and send this request to an operator. Tell each operator the vote key \
         that they will see: {vote}"
    ));
    Ok(())
}

/// `member add`.
pub(super) async fn add(context: &Context, add: Add) -> Result {
    let context = &add.risks.onto(add.wait.onto(context));
    let given = add.ready.as_deref().map(ready::from_text).transpose()?;
    let config = add.request.is_none().then(|| context.config_with_keys(&add.node.file)).transpose()?;
    let context =
        &config.as_ref().map_or_else(|| Ok(context.clone()), |config| context.near(config, false))?;
    let joiner = match (&add.request, &config) {
        (Some(path), _) => newcomer_in(request::read(path, &context.ledger()?)?)?,
        (None, config) => {
            let config = config.as_ref().expect("without a request, the configuration was loaded");
            add.node.describe(context, config, &Keys::load(config)?)?
        }
    };
    let client = client(context).await?;
    let known = current(context, &client).await?.membership().await?;
    if let Some(name) = &add.replace {
        pair::check_leaver(Seating::new(&client, &known.set), name)?;
    }
    check_place(&client, &known, &joiner, add.replace.as_deref())?;
    let faults = add.faults.unwrap_or_else(|| match add.replace {
        Some(_) => known.set.faults,
        None => Seating::new(&client, known.newest()).faults_with_newcomer(),
    });
    let change = Change { remove: add.replace, add: Some(joiner), faults };
    let ready = match (given, &config) {
        (None, Some(config)) => ready::of_local_node(context, config).await?.1,
        _ => ready::of_joiner(context, given)?,
    };
    propose(context, &client, &known, change.clone(), &ready)
        .await
        .map_err(|failure| explained(failure, (&client, &known), &change))
}

/// Adds the facts to a refusal of `change` that `--replace` or `--faults` has caused.
fn explained(failure: Failure, (client, known): (&Client, &Membership), change: &Change) -> Failure {
    let (members, faults) = (Seating::new(client, &known.set).names_after(change).len(), change.faults);
    let possible = members.saturating_sub(1) / 3;
    if let Some(name) = change.remove.as_deref().filter(|_| failure.is_refusal(Refusal::NoSuchMember)) {
        let names = words(known.set.seats.iter().map(|seat| seat.member.name.as_str()));
        failure.what(format!("{} is no member", word(name))).fix(format!("give --replace one of: {names}"))
    } else if failure.is_refusal(Refusal::BadQuorum) && known.next.is_some() {
        failure.why(Refusal::ChangePending.to_string()).fix(AFTER_THE_EPOCH)
    } else if failure.is_refusal(Refusal::BadQuorum) {
        failure
            .what(format!("{members} members cannot tolerate f={faults} faulty"))
            .why(format!("that takes {} members", 3 * usize::from(faults) + 1))
            .fix(format!("leave --faults out, or give at most --faults {possible}"))
    } else if failure.is_refusal(Refusal::CrashOnly) {
        failure.fix("leave --faults out, or give at least --faults 1")
    } else {
        failure
    }
}

fn newcomer_in(request: Request) -> Result<Joiner> {
    let Request { joiner, replaces, .. } = request;
    if replaces.is_some() {
        return Err(Failure::input(
            "this request is not a new member's",
            format!("{} asks to replace its keys", word(&joiner.name)),
        )
        .fix("propose that: quorate member rotate REQUEST"));
    }
    check_fields(&joiner.name, &joiner.peer, &joiner.api)?;
    Ok(joiner)
}

/// Fails if a member that stays has the name or the peer address of `joiner`.
fn check_place(client: &Client, known: &Membership, joiner: &Joiner, replace: Option<&str>) -> Result {
    let instead = "or, if the new node replaces that member, add: --replace NAME";
    for seat in known.set.seats.iter().filter(|seat| Some(seat.member.name.as_str()) != replace) {
        let other = word(&seat.member.name);
        if seat.member.vote == joiner.vote {
            return Err(Failure::new(ErrorCode::ChangeRefused)
                .what(format!("this node is a member already, as {other}"))
                .why("a member has its vote key")
                .fix("to see the members: quorate member list"));
        }
        if addresses(client, seat).0 == joiner.peer {
            return Err(Failure::input(
                format!("--peer {} is the address of another member", word(&joiner.peer)),
                format!("{other} has this address"),
            )
            .fix(format!("give the new node's own address; {instead}")));
        }
        if look(&seat.member.name) == look(&joiner.name) {
            return Err(Failure::new(ErrorCode::ChangeRefused)
                .what(format!("the name {} is taken", word(&joiner.name)))
                .why(format!("the member {other} has this name, or one that looks the same, and other keys"))
                .fix(format!("on the new node's machine, choose another name with --name; {instead}")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{FileConfig, unreachable_at, usual_api};

    #[test]
    fn a_client_api_beyond_loopback_is_plain_only_on_request() {
        let mut config = FileConfig::default();
        let are_plain = |config: &FileConfig| {
            ["127.0.0.5:1", "10.0.0.5:1", "eve.example:1"]
                .map(|peer| usual_api(peer, config).starts_with("http:"))
        };
        assert_eq!(are_plain(&config), [true, false, false]);
        config.api.plain = true;
        assert_eq!(are_plain(&config), [true; 3]);
        config.api.tls_cert = Some("tls.pem".into());
        assert_eq!(are_plain(&config), [false; 3]);
    }

    #[test]
    fn a_peer_address_at_which_the_node_does_not_listen_gets_a_warning() {
        let warns = |peer, listen: &str| unreachable_at(peer, listen.parse().unwrap()).is_some();
        assert!(warns("10.0.0.5:7239", "0.0.0.0:7238") && warns("10.0.0.5:7238", "127.0.0.1:7238"));
        assert!(!warns("eve.example:7238", "0.0.0.0:7238") && !warns("127.0.0.5:9", "127.0.0.5:0"));
    }
}
