use super::*;
use std::future::pending;

const SECOND: Duration = Duration::from_secs(1);

/// Opens a connection whose attempts stand at `step` for the next of these `seconds`, or for ever.
async fn open(opening: &Opening<()>, step: Step, seconds: &[u32]) -> Result<Open, String> {
    let (reached, seconds) = (opening.reached(), Mutex::new(Vec::from(seconds).into_iter()));
    let attempt = move || -> BoxFuture<(), StdError> {
        reached(step);
        let pause = seconds.lock().unwrap().next().map_or(Duration::MAX, |seconds| SECOND * seconds);
        Box::pin(async move {
            sleep(pause).await;
            Ok(())
        })
    };
    opening.open(attempt).await.map(|((), open)| open).map_err(|error| error.to_string())
}

/// Four gateways of a caller with a timeout of 20 s, of which the last `connected` are.
fn gateways(connected: usize) -> (Vec<Arc<Opening<()>>>, Vec<Open>) {
    let reach = Reach::new(SECOND * 20);
    let all = Vec::from_iter((0..4).map(|_| Opening::new(&reach, true)));
    let open = all[4 - connected..].iter().map(|one| one.count_as_open()).collect();
    (all, open)
}

async fn timed<T>(work: impl Future<Output = T>) -> (T, u64) {
    let begun = Instant::now();
    (work.await, begun.elapsed().as_secs())
}

#[tokio::test(start_paused = true)]
async fn every_slow_step_ends_while_too_few_gateways_are_connected() {
    for step in [Step::Lookup, Step::Tcp, Step::Tls] {
        let (all, _open) = gateways(2);
        let limit_begins = timed(all[0].before_limit(SECOND * 2, pending::<()>()));
        let (opened, (_, begins)) = tokio::join!(open(&all[0], step, &[7, 7]), limit_begins);
        assert!(opened.is_ok() && begins == 7, "{step:?}: {begins}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_ends_with_the_callers_timeout_and_the_step_has_a_name() {
    let (all, _) = gateways(0);
    let call = async {
        let (_, begins) = timed(all[0].before_limit(SECOND * 2, pending::<()>())).await;
        assert_eq!(timed(all[0].before_limit(SECOND * 2, pending::<()>())).await.1, 0, "waits do not add up");
        (begins, all[0].step())
    };
    let (opened, call) = tokio::join!(open(&all[0], Step::Lookup, &[]), call);
    assert_eq!(call, (18, Some(Step::Lookup)));
    assert_eq!(opened.err().unwrap(), "dns error: the lookup of the name got no answer");
}

#[tokio::test(start_paused = true)]
async fn nobody_waits_for_a_spare_gateway_but_its_opening_goes_on() {
    let (all, _open) = gateways(3);
    assert_eq!(timed(all[0].before_limit(SECOND, pending::<()>())).await, (None, 0));
    let (first, waited) = timed(open(&all[0], Step::Tcp, &[3])).await;
    assert_eq!((first.err().as_deref(), waited), (Some("tcp connect error: no answer"), 1));
    sleep(SECOND * 3).await;
    assert!(open(&all[0], Step::Tcp, &[]).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_further_attempt_overtakes_one_that_was_dropped() {
    let (all, _) = gateways(0);
    let (opened, waited) = timed(open(&all[0], Step::Tls, &[1_000, 0])).await;
    assert!(opened.is_ok() && waited == ATTEMPT_EVERY.as_secs());
}
