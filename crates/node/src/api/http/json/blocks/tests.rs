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
fn a_stream_that_meets_a_removed_block_names_the_code() {
    assert_eq!(last_words(&Status::out_of_range("gone\n")), "event: end\ndata: gone  (Q0509)\n\n");
    assert_eq!(last_words(&Status::unavailable("busy\u{9b}")), "event: end\ndata: busy \n\n");
}
