use super::*;
use crate::read::trust_root;
use crate::submit::routes::tests::{attempts, routes};

fn task(routes: Vec<Route>) -> SubmitTask {
    SubmitTask::new(routes, 0, Arc::new(Trust::new(trust_root())))
}

/// A lying gateway can answer "busy" again and again. The repeats must not postpone the next
/// attempt, or the transaction would never reach the other gateways.
#[tokio::test]
async fn c2_a_repeated_refusal_does_not_delay_the_next_attempt() {
    let (routes, _waiting) = routes(4);
    let mut task = task(routes);
    let (id, mut attempts) = (TransactionId([1; 32]), attempts());
    attempts.waiting.insert(0, Instant::now());
    task.submissions.insert(id, vec![Submission { attempts, reply: oneshot::channel().0 }]);
    let busy =
        v1::Refused { code: ErrorCode::Busy.code().to_owned(), retry_after_ms: 1_000, ..Default::default() };
    task.on_refused(0, id, &busy);
    let next = task.submissions[&id][0].attempts.next;
    task.on_refused(0, id, &busy);
    assert_eq!(task.submissions[&id][0].attempts.next, next);
}

/// Makes the next transaction a sample.
fn rest(task: &mut SubmitTask) {
    for _ in 0..16 {
        let pick = task.choice.pick(task.routes.len(), Instant::now());
        task.choice.record(pick, pick.gateway, Duration::from_millis(5), 1);
    }
    (task.usual, task.has_submitted) = (Duration::from_millis(5), true);
}

#[tokio::test(start_paused = true)]
async fn a_sample_does_not_wait_long_for_a_silent_gateway() {
    let (routes, mut waiting) = routes(4);
    let mut task = task(routes);
    rest(&mut task);
    let (id, transaction) = (TransactionId([1; 32]), attempts().transaction);
    task.on_command(Command::Submit { id, transaction, reply: oneshot::channel().0 });
    assert!(waiting[1].try_recv().is_ok() && waiting[0].try_recv().is_err());
    tokio::time::advance(Duration::from_millis(30)).await;
    task.on_tick();
    assert!(waiting[0].try_recv().is_ok());
}

#[tokio::test]
async fn a_client_leaves_a_gateway_at_once_that_fails_or_lies() {
    let (routes, _waiting) = routes(4);
    let mut task = task(routes);
    task.on_closed(0, "it is down");
    assert_eq!(task.choice.preferred(), 1);
    task.on_invalid_answer(1);
    assert_eq!(task.choice.preferred(), 2);
}

/// A submission ends when enough gateways refuse it for the same reason. It also ends when all
/// gateways have refused it for different reasons, because no gateway is left to ask.
#[tokio::test]
async fn c3_an_attempt_ends_with_enough_equal_refusals_or_with_the_last_one() {
    use ErrorCode::{Expired, NumberUsed, TooManySessions, Unregistered};
    let cases: [(&[ErrorCode], &[usize]); 2] = [
        (&[Expired, NumberUsed, Expired], &[0, 2]),
        (&[Expired, NumberUsed, TooManySessions, Unregistered], &[3]),
    ];
    for (codes, agreeing) in cases {
        let (routes, _waiting) = routes(4);
        let urls: Vec<String> = agreeing.iter().map(|index| routes[*index].url.clone()).collect();
        let mut task = task(routes);
        let (id, (reply, mut outcome)) = (TransactionId([1; 32]), oneshot::channel());
        task.submissions.insert(id, vec![Submission { attempts: attempts(), reply }]);
        for (index, code) in codes.iter().enumerate() {
            assert!(outcome.try_recv().is_err(), "gateway {index} has not refused yet");
            let list = task.submissions.get_mut(&id).expect("the attempt goes on");
            list[0].attempts.waiting.insert(index, Instant::now());
            task.on_refused(index, id, &v1::Refused { code: code.code().to_owned(), ..Default::default() });
        }
        let code = codes[codes.len() - 1];
        assert_eq!(outcome.try_recv(), Ok((Outcome::Refused { id, code, gateways: urls }, None)));
    }
}

/// One liar can neither make up a missing right, nor blame another operation of a writer's transaction.
#[tokio::test]
async fn a20_a_missing_right_counts_once_enough_gateways_name_the_same_failure() {
    let with_output = |operation, output: &[u8]| TransactionResult::Failed {
        reason: quorate_types::FailReason::Application,
        operation,
        output: output.to_vec(),
    };
    let failed = |operation| with_output(operation, &[0; 4]);
    let committed = || TransactionResult::Committed { output: Vec::new() };
    for (results, agreed) in [
        (vec![failed(0), failed(1), failed(1)], Some(failed(1))),
        ((0..4).map(failed).collect(), None),
        (vec![committed(), committed()], None),
        (vec![with_output(0, b"pay elsewhere"); 2], None),
    ] {
        let (routes, _waiting) = routes(4);
        let mut task = task(routes);
        let (id, (reply, mut outcome)) = (TransactionId([1; 32]), oneshot::channel());
        task.submissions.insert(id, vec![Submission { attempts: attempts(), reply }]);
        for (index, result) in results.iter().enumerate() {
            assert!(outcome.try_recv().is_err(), "gateway {index} has not refused yet");
            task.submissions.get_mut(&id).unwrap()[0].attempts.waiting.insert(index, Instant::now());
            let (code, result) = (ErrorCode::ApplicationFailed.to_string(), result.leaf_bytes(&id));
            task.on_refused(index, id, &v1::Refused { code, result, ..Default::default() });
        }
        assert_eq!(outcome.try_recv().unwrap().1, agreed);
    }
}

/// The gateway that is not ready may be fetching the block with the receipt.
#[tokio::test(start_paused = true)]
async fn c3_only_a_quorum_that_has_pruned_the_block_overrules_a_gateway_that_is_not_ready() {
    use ErrorCode::{NotReady, Pruned};
    for (codes, is_over) in
        [([Pruned, Pruned, NotReady, NotReady], false), ([Pruned, Pruned, Pruned, NotReady], true)]
    {
        let (routes, _waiting) = routes(4);
        let gateways = Vec::from_iter(routes[..3].iter().map(|route| route.url.clone()));
        let mut task = task(routes);
        let (id, (reply, mut outcome)) = (TransactionId([1; 32]), oneshot::channel());
        task.submissions.insert(id, vec![Submission { attempts: attempts(), reply }]);
        let mut refuse = |index: usize| {
            task.submissions.get_mut(&id).unwrap()[0].attempts.waiting.insert(index, Instant::now());
            task.on_refused(index, id, &v1::Refused { code: codes[index].to_string(), ..Default::default() });
        };
        (0..4).for_each(&mut refuse);
        assert!(outcome.try_recv().is_err());
        tokio::time::advance(OUTVOTED_RETRY_LIMIT).await;
        (2..4).for_each(refuse);
        assert_eq!(
            outcome.try_recv().ok(),
            is_over.then_some((Outcome::Refused { id, code: Pruned, gateways }, None))
        );
    }
}

#[tokio::test]
async fn a_caller_whose_deadline_passes_learns_that_no_gateway_has_answered() {
    let (routes, _waiting) = routes(4);
    let mut task = task(routes);
    let (id, mut attempts) = (TransactionId([1; 32]), attempts());
    attempts.waiting.insert(0, Instant::now());
    task.submissions.insert(id, vec![Submission { attempts, reply: oneshot::channel().0 }]);
    task.on_tick();
    let (reply, mut why) = oneshot::channel();
    task.on_command(Command::GiveUp { id, reply });
    assert_eq!(why.try_recv().as_deref(), Ok("the gateways asked so far have not answered yet"));
}

#[tokio::test]
async fn during_an_outage_the_client_pauses_between_attempts() {
    let (mut routes, _waiting) = routes(2);
    routes.iter_mut().for_each(|route| route.avoidance = Duration::from_secs(3_600));
    let mut task = task(routes);
    let (id, mut attempts) = (TransactionId([1; 32]), attempts());
    attempts.waiting.insert(0, Instant::now());
    task.submissions.insert(id, vec![Submission { attempts, reply: oneshot::channel().0 }]);
    task.on_closed(0, "refused");
    assert!(task.submissions[&id][0].attempts.waiting.contains_key(&1), "the other gateway is asked at once");
    task.on_closed(1, "refused");
    let attempts = &task.submissions[&id][0].attempts;
    assert!(attempts.waiting.is_empty());
    assert_eq!(attempts.next, task.routes[0].avoid_until);
}

#[tokio::test]
async fn a_small_first_transaction_does_not_wait_long_for_a_slow_gateway() {
    let (routes, _waiting) = routes(4);
    let mut task = task(routes);
    let (id, transaction) = (TransactionId([1; 32]), attempts().transaction);
    task.on_command(Command::Submit { id, transaction, reply: oneshot::channel().0 });
    let attempts = &task.submissions[&id][0].attempts;
    assert_eq!(attempts.next, attempts.started + MIN_FIRST_DELAY);
}

/// The standby may be away for days, and no write may wait for it.
#[tokio::test]
async fn p3_a_sample_in_a_pair_also_goes_to_the_preferred_gateway() {
    let (routes, mut waiting) = routes(2);
    let mut task = SubmitTask::new(routes, 0, Arc::new(Trust::new(crate::read::pair_root())));
    rest(&mut task);
    let (id, transaction) = (TransactionId([1; 32]), attempts().transaction);
    task.on_command(Command::Submit { id, transaction, reply: oneshot::channel().0 });
    assert!(waiting.iter_mut().all(|route| route.try_recv().is_ok()));
}
