//! Gateways that lie about roles, their holders, applications and budgets.

use super::{LONG, Liar, among_others_and_alone, changed, client};
use quorate::DevLedger;
use quorate_api::v1;
use quorate_client::roles::{Budget, Grant, KeyRange, LedgerChange, Rights, Role};
use quorate_client::{Client, Denial, ErrorCode};
use std::sync::atomic::Ordering;

type Change = fn(&mut v1::Access);

/// Starts a gateway that applies `change` to every answer about access.
async fn liar(ledger: &DevLedger, change: Change) -> String {
    let lie = move |path: &str, encoded: &[u8], _: &[u8]| {
        path.ends_with("/GetAccess").then(|| changed(encoded, change))?
    };
    Liar::start(&ledger.endpoints()[0], Box::new(lie), "nothing").await.1
}

/// Gives the ledger's client two roles. The larger one needs three proofs. Returns all roles.
async fn give_roles(ledger: &DevLedger) -> Vec<Role> {
    let grant = |key| Grant { app: Some("kv".into()), range: KeyRange::key(&[1, key]), rights: Rights::Read };
    let role = |name, grants| Role::new(name, Budget(0), (0..grants).map(grant).collect());
    let roles = vec![Role::unchanged("default"), role("large", 130), role("small", 2)];
    let (client, mut changes) = (ledger.client().await.unwrap().public_key().unwrap(), Vec::new());
    for Role { name, grants, .. } in &roles[1..] {
        let add = |grant: &Grant| LedgerChange::AddGrant { role: name.clone(), grant: grant.clone() };
        changes.extend(grants.iter().map(add).chain([LedgerChange::GiveRole { role: name.clone(), client }]));
    }
    let builder = Client::builder().genesis_file(ledger.genesis()).unwrap().timeout(LONG);
    let operator = builder.key_file(ledger.key().with_file_name("operator.pem")).unwrap();
    let operator = operator.connect().await.unwrap();
    let done = operator.access().propose_changes(changes).await.unwrap().committed().unwrap();
    operator.access().settle(done.verified.height.get()).await;
    roles
}

/// Changes the grants of every role but `default`.
fn grants(access: &mut v1::Access, change: fn(&mut Vec<v1::Grant>)) {
    access.roles.iter_mut().filter(|role| role.grants.len() > 1).for_each(|role| change(&mut role.grants));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_gateway_can_change_a_role() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    let roles = give_roles(&ledger).await;
    let lies: [Change; 6] = [
        |access| grants(access, |grants| drop(grants.pop())),
        |access| grants(access, |grants| grants[0] = grants[1].clone()),
        |access| grants(access, |grants| grants.last_mut().unwrap().write = true),
        |access| grants(access, |grants| grants[0].from = vec![0; 60_000]),
        |access| access.roles.iter_mut().for_each(|role| role.budget = Some(7)),
        |access| access.roles.iter_mut().for_each(|role| role.name.make_ascii_uppercase()),
    ];
    for (number, lie) in lies.into_iter().enumerate() {
        let address = liar(&ledger, lie).await;
        // With only two gateways, the client has to wait for the liar's list.
        let both = client(&ledger, vec![address.clone(), ledger.endpoints()[1].clone()]).await;
        assert_eq!(both.access().roles().await.unwrap(), roles, "lie {number}");
        let key = both.public_key().unwrap();
        assert_eq!(both.access().client_rights(key).await.unwrap().roles, roles, "lie {number}");

        let alone = client(&ledger, vec![address]).await;
        for name in ["small", "large"] {
            let code = alone.access().role(name).await.unwrap_err().code();
            assert_eq!(code, ErrorCode::AnswerInvalid, "lie {number} about {name}");
        }
        let listed = alone.access().roles().await.unwrap_or_default();
        assert!(listed.iter().all(|role| roles.contains(role)), "lie {number}: {listed:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_gateway_can_invent_or_hide_holders_and_applications() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    give_roles(&ledger).await;
    let lie: Change = |access| {
        access.clients = vec![v1::AccessClient { key: vec![9; 32], name: "mallory".into(), record: vec![] }];
        (access.applications, access.default_budget) = (vec!["casino".into()], Some(7));
    };
    let address = liar(&ledger, lie).await;
    let both = client(&ledger, vec![address.clone(), ledger.endpoints()[1].clone()]).await;
    let alone = client(&ledger, vec![address]).await;
    for (client, holders) in [(&both, vec![both.public_key().unwrap()]), (&alone, vec![])] {
        let access = client.access();
        assert_eq!(Vec::from_iter(access.holders("small").await.unwrap().iter().map(|of| of.key)), holders);
        assert!(
            access
                .clients()
                .await
                .unwrap()
                .iter()
                .all(|one| one.name != "mallory" && one.unproven().is_empty())
        );
        assert_eq!(access.applications().await.unwrap(), ["kv"]);
        assert_eq!(access.settings().await.unwrap().default_budget, Budget::UNLIMITED);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a16_one_gateway_cannot_stop_a_client_by_its_budget() {
    let ledger = DevLedger::start("kv", Vec::new()).unwrap();
    let refuse = |path: &str, encoded: &[u8], _: &[u8]| {
        let change = |outcome: &mut v1::Outcome| {
            let code = ErrorCode::Busy.code().to_owned();
            let refused = v1::Refused { code, retry_after_ms: 1_000, over_budget: true };
            outcome.result = Some(v1::outcome::Result::Refused(refused));
        };
        path.ends_with("/SubmitStream").then(|| changed(encoded, change))?
    };
    let (liar, address) = Liar::start(&ledger.endpoints()[0], Box::new(refuse), "nothing").await;
    let (among, alone) = among_others_and_alone(&ledger, address).await;
    // The client tries every gateway now and then.
    while liar.lies.load(Ordering::Relaxed) == 0 {
        among.with_timeout(LONG).kv().put("a", "1").await.unwrap().committed().unwrap();
    }
    let refused = alone.with_timeout(LONG).kv().put("a", "2").await.unwrap();
    assert_eq!((refused.denial(), refused.is_final()), (Some(Denial::OverBudget), false));
}
