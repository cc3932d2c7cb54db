use std::pin::pin;
use std::time::Duration;
use tokio::time::Instant;

use futures_util::FutureExt;
use futures_util::future::join_all;
use quorate_types::coord::{Ending, LeaseGrant, LeaseRecord, Request};
use quorate_types::roles::KeyRange;
use serde_json::json;

use super::Client;
use crate::consul::delays::Delays;
use crate::consul::record::{NOTE_TAG, Session};

const MINUTE: &str = r#"{"TTL":"60s","LockDelay":"60s"}"#;
const DELETING: &str = r#"{"TTL":"60s","LockDelay":"60s","Behavior":"delete"}"#;

impl Client {
    async fn acquire(&self, key: &str, id: &str) -> bool {
        self.put(&format!("{key}?acquire={id}"), "v").await
    }

    async fn release(&self, key: &str, id: &str) -> bool {
        self.put(&format!("{key}?release={id}"), "v").await
    }

    fn lease(&self, id: &str) -> LeaseRecord {
        let snapshot = self.store.mirror().latest();
        snapshot.lease(Session::find(&snapshot, id).unwrap().unwrap().0).unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_is_a_lease_of_twice_its_ttl() {
    let client = Client::new().await;
    let settings = r#"{"nAmE":"n","ttl":"10.25s","lockdelay":"0.001s","behavior":"delete","checks":[]}"#;
    let id = client.session(settings).await;
    let granted = client.lease(&id);
    assert_eq!((granted.ttl_s, granted.ending), (21, Ending::Delete));
    let info = client.get(&format!("session/info/{id}")).await.json();
    let index = &info[0]["CreateIndex"];
    let expected = json!([{
        "ID": id, "Name": "n", "Node": "quorate", "LockDelay": 1_000_000, "Behavior": "delete",
        "TTL": "10.25s", "NodeChecks": [], "ServiceChecks": null, "CreateIndex": index, "ModifyIndex": index,
    }]);
    assert_eq!(info, expected);
    assert_eq!(client.get("session/list").await.json(), expected);
    assert_eq!(client.get("session/node/quorate").await.json(), expected);
    assert_eq!(client.get("session/node/other").await.json(), json!([]));
    assert_eq!(client.call("PUT", &format!("session/renew/{id}"), "").await.json(), expected);
    assert!(client.lease(&id).serial > granted.serial);

    let same_lease = format!("{}0000-000000000000", &id[..19]);
    client.destroy(&same_lease).await;
    assert_eq!(client.get("session/list").await.json(), expected);
    client.destroy(&id).await;
    client.destroy(&id).await;
    assert_eq!(client.get(&format!("session/info/{id}")).await.json(), json!([]));
    client.call("PUT", &format!("session/renew/{id}"), "").await.refused(404, "not found");
    for id in [&id, "x", "0000000000000000%C3%A9%C3%A9", "00000000000000000%C3%A9"] {
        let reply = client.call("PUT", &format!("kv/a?acquire={id}"), "").await;
        assert!(reply.status == 500 && reply.text.starts_with("invalid session"), "{reply:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_proxy_renews_a_session_without_a_ttl() {
    let client = Client::new().await;
    let (timed, kept) = (client.session(MINUTE).await, client.session("").await);
    let info = client.get(&format!("session/info/{kept}")).await.json()[0].take();
    assert_eq!(
        json!([info["TTL"], info["LockDelay"], info["Behavior"], info["NodeChecks"]]),
        json!(["", 15_000_000_000_u64, "release", ["serfHealth"]])
    );
    let (timed_before, kept_before) = (client.lease(&timed), client.lease(&kept));
    assert_eq!(kept_before.ttl_s, 20);
    let begun = Instant::now();
    while client.lease(&kept) == kept_before {
        assert!(begun.elapsed() < Duration::from_secs(19), "the lease was not renewed");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(client.lease(&timed), timed_before);
}

#[tokio::test(start_paused = true)]
async fn a_key_has_one_holder() {
    let client = Client::new().await;
    let mut sessions = join_all((0..8).map(|_| client.session(MINUTE))).await;
    let wins = join_all(sessions.iter().map(|id| client.acquire("l", id))).await;
    assert_eq!(wins.iter().filter(|won| **won).count(), 1);
    let holder = sessions.remove(wins.iter().position(|won| *won).unwrap());
    let first = client.entry("l").await;
    assert_eq!((&first["Session"], &first["LockIndex"]), (&json!(holder), &json!(1)));
    assert!(client.acquire("l", &holder).await);
    assert!(!client.release("l", &sessions[0]).await && !client.release("absent", &holder).await);
    assert_eq!(client.entry("l").await, first);

    assert!(client.release("l", &holder).await && !client.release("l", &holder).await);
    assert!(client.entry("l").await.get("Session").is_none());
    assert!(client.acquire("l", &sessions[0]).await);
    assert_eq!(client.entry("l").await["LockIndex"], 2);
    for value in ["w".to_owned(), "w".repeat(client.store.max_request_bytes() / 2)] {
        assert!(client.put("l", &value).await);
        assert_eq!(client.entry("l").await["Session"], sessions[0]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_session_frees_its_keys_after_a_delay() {
    let client = Client::new().await;
    let next = client.session(MINUTE).await;
    for (key, settings, status) in [("kept", MINUTE, 200), ("deleted", DELETING, 404)] {
        let id = client.session(settings).await;
        assert!(client.acquire(key, &id).await && client.put(key, "plain").await);
        client.destroy(&id).await;
        let reply = client.get(&format!("kv/{key}")).await;
        assert!(reply.status == status && !reply.text.contains("Session"), "{reply:?}");
        assert!(!client.acquire(key, &next).await);
    }
    let brief = client.session(r#"{"TTL":"60s","LockDelay":"300ms"}"#).await;
    assert!(client.acquire("brief", &brief).await);
    let begun = Instant::now();
    client.destroy(&brief).await;
    while !client.acquire("brief", &next).await {
        assert!(begun.elapsed() < Duration::from_secs(10), "the delay did not end");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(begun.elapsed() >= Duration::from_millis(300));
}

/// Go's `Lock` releases its key and destroys its session at once. A proxy may see both together.
#[tokio::test(start_paused = true)]
async fn a_release_or_deletion_has_no_delay() {
    let client = Client::new().await;
    let late = Delays::new(client.store.mirror().clone());
    let (id, living) = (client.session(MINUTE).await, client.session(DELETING).await);
    for key in ["released", "deleted", "held"] {
        assert!(client.acquire(key, &id).await);
    }
    assert!(client.release("released", &id).await && client.delete("deleted").await);
    assert!(client.acquire("living", &living).await && client.delete("living").await);
    client.destroy(&id).await;
    let delayed = ["released", "deleted", "living", "held"]
        .map(|key| late.holds(format!("/quorate/consul/{key}").as_bytes()));
    assert_eq!(delayed, [false, false, false, true]);
}

#[tokio::test(start_paused = true)]
async fn a_query_blocks_until_a_session_ends() {
    let client = Client::new().await;
    let id = client.session(MINUTE).await;
    let index = client.get("session/list").await.index;
    let path = format!("session/info/{id}?stale&index={index}");
    let mut blocked = pin!(client.get(&path));
    assert!(blocked.as_mut().now_or_never().is_none());
    client.destroy(&id).await;
    let woken = blocked.await;
    assert!(woken.json() == json!([]) && woken.index > index, "{woken:?}");
}

#[tokio::test(start_paused = true)]
async fn bad_settings_create_nothing() {
    let client = Client::new().await;
    let name = |length| format!(r#"{{"Name":"{}"}}"#, "n".repeat(length));
    for (settings, status, text) in [
        ("{", 400, "Request decode failed"),
        ("[]", 400, "Request decode failed"),
        (&"[".repeat(10_000), 400, "Request decode failed"),
        (r#"{"TTL":10}"#, 400, "Request decode failed"),
        (r#"{"LockDelay":-1}"#, 400, "LockDelay"),
        (r#"{"TTL":"soon"}"#, 500, "Session TTL 'soon' invalid"),
        (r#"{"TTL":"9.9s"}"#, 500, "Invalid Session TTL '9900000000'"),
        (r#"{"TTL":"24h1s"}"#, 500, "Invalid Session TTL"),
        (r#"{"Behavior":"keep"}"#, 500, "Invalid Behavior"),
        (r#"{"Checks":["serfHealth","web"]}"#, 501, "other checks"),
        (r#"{"ServiceChecks":[{"ID":"web"}]}"#, 501, "other checks"),
        (r#"{"Node":"other"}"#, 501, "other nodes"),
        (&name(1_000), 400, "name too long"),
        (&name(20_000), 413, "max size"),
    ] {
        client.call("PUT", "session/create", settings).await.refused(status, text);
    }
    client.call("PUT", "session/renew/", "").await.refused(400, "Missing session");
    assert_eq!(client.store.current().await.unwrap().leases().count(), 0);
}

#[tokio::test(start_paused = true)]
async fn other_leases_are_no_sessions_and_a_broken_note_gives_500() {
    let client = Client::new().await;
    let grant = async |id, note: &[u8]| {
        let (scope, note) = (KeyRange::ALL, note.to_vec());
        let grant = LeaseGrant { id, ttl_s: 60, scope, ending: Ending::Delete, note };
        client.store.write(Request::Grant(grant)).await.unwrap();
    };
    grant(1, b"").await;
    client.destroy(&Session::new_id(1)).await;
    assert_eq!(client.get("session/list").await.json(), json!([]));
    client.plant(b"a", &[0; 17], 1).await;
    client.get("kv/a").await.refused(500, "its lease is no session");

    grant(2, &[NOTE_TAG, b"{"].concat()).await;
    client.plant(b"b", &[0; 17], 2).await;
    for path in ["session/list", &format!("session/info/{}", Session::new_id(2)), "kv/b"] {
        client.get(path).await.refused(500, "The note of lease 2 is no session");
    }
}

#[tokio::test(start_paused = true)]
async fn a_broken_note_from_a_scope_without_consuls_keys_leaves_the_list_alone() {
    let client = Client::new().await;
    let id = client.session(MINUTE).await;
    let (scope, note) = (KeyRange::prefix(b"acme/"), [NOTE_TAG, b"{"].concat());
    let grant = LeaseGrant { id: 1, ttl_s: 9_000_000_000, scope, ending: Ending::Delete, note };
    client.store.write(Request::Grant(grant)).await.unwrap();
    assert_eq!(client.get("session/list").await.json()[0]["ID"], id);
}
