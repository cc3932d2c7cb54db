use super::*;
use axum::http::HeaderValue;

fn headers(name: &'static str, value: &'static str) -> HeaderMap {
    HeaderMap::from_iter([(name.parse().unwrap(), HeaderValue::from_static(value))])
}

#[test]
fn an_event_source_is_known_by_its_headers() {
    assert!(is_event_source(&headers("accept", "text/event-stream")));
    assert!(is_event_source(&headers("last-event-id", "7")));
    assert!(!is_event_source(&headers("accept", "*/*")));
}

#[test]
fn the_last_event_id_must_be_a_height() {
    assert_eq!(last_event(&headers("last-event-id", "7")).unwrap(), Some(7));
    assert_eq!(last_event(&headers("last-event-id", "")).unwrap(), None);
    assert_eq!(last_event(&HeaderMap::new()).unwrap(), None);
    assert!(last_event(&headers("last-event-id", "seven")).is_err());
}

#[test]
fn an_event_that_is_made_again_lists_the_same_expired_keys() {
    let follower = super::super::expiry_tables::tests::follow(&Default::default(), 2, &[(b"gone", 15)]);
    let mut encode = event_encoder(2, follower.unwrap());
    let mut event = |height| {
        let header = Some(v1::Header { height, time_ms: 10 * height, ..Default::default() });
        String::from_utf8(encode(v1::Block { header, ..Default::default() }).unwrap()).unwrap()
    };
    assert_eq!(event(1), "");
    let first = event(2);
    assert!(
        first.starts_with("event: block\nid: 2\ndata: {") && first.ends_with("[\"gone\"]}\n\n"),
        "{first}"
    );
    assert_eq!(event(2), first);
    assert!(!event(3).contains("gone"));
}

#[test]
fn a_stream_that_meets_a_removed_block_names_the_code() {
    assert_eq!(last_words(&Status::out_of_range("gone\n")), "event: end\ndata: gone  (Q0509)\n\n");
    assert_eq!(last_words(&Status::unavailable("busy\u{9b}")), "event: end\ndata: busy \n\n");
}
