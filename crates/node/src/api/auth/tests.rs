use super::*;
use futures_util::StreamExt;
use http_body_util::BodyExt;

fn denied(why: &str) -> Option<Denied> {
    Some(Denied::Token(why.to_owned()))
}

/// Simulates a streaming response that ends because the access token expires. Returns the HTTP
/// trailers of the response.
async fn trailers(is_grpc: bool) -> Option<HeaderMap> {
    let endless = Body::from_stream(stream::pending::<Result<&[u8], std::io::Error>>());
    let body = end_when(endless, || denied("the access token has expired"), is_grpc);
    body.collect().await.unwrap().trailers().cloned()
}

#[tokio::test]
async fn a_stream_of_grpc_says_that_its_token_has_expired() {
    let trailers = trailers(true).await.expect("a status");
    assert_eq!(trailers["grpc-status"], "16", "UNAUTHENTICATED");
    let why = trailers["grpc-message"].to_str().unwrap();
    assert!(why.contains("expired"), "{why}");
}

#[tokio::test]
async fn events_end_without_trailers() {
    assert_eq!(trailers(false).await, None);
}

#[tokio::test]
async fn a_stream_that_ends_by_itself_keeps_its_own_end() {
    let body = Body::from_stream(stream::iter([Ok::<_, std::io::Error>("all")]));
    let body = end_when(body, || None, true).collect().await.unwrap();
    assert_eq!(body.trailers(), None);
    assert_eq!(body.to_bytes(), "all");
}

#[tokio::test]
async fn a_stream_that_nobody_reads_gives_up_what_it_holds() {
    let (place, freed) = tokio::sync::oneshot::channel::<()>();
    let holding = stream::pending::<Result<&[u8], std::io::Error>>().inspect(move |_| _ = place.is_closed());
    let _unread = end_when(Body::from_stream(holding), || denied("removed"), true);
    assert!(freed.await.is_err());
}

#[tokio::test]
async fn no_message_leaves_after_the_right_is_lost() {
    let body = Body::from_stream(stream::iter([Ok::<_, std::io::Error>("secret")]));
    assert_eq!(end_when(body, || denied("removed"), false).collect().await.unwrap().to_bytes(), "");
}
