use super::*;

#[test]
fn a_client_over_its_quota_waits_and_others_do_not() {
    let quota = ClientQuota::new(NonZeroU32::new(3).unwrap());
    let (greedy, other) = (PublicKey([1; 32]), PublicKey([2; 32]));
    assert_eq!(
        [(); 3].map(|()| quota.exceeded(&greedy)),
        [None; 3],
        "a client may use the quota of one second at once"
    );
    let wait = quota.exceeded(&greedy).unwrap();
    assert!((1..=334).contains(&wait), "{wait}");
    assert_eq!(quota.exceeded(&other), None);
}

/// Submits one transaction from each of `count` clients.
fn submit(quota: &ClientQuota, count: usize) {
    for number in 0..u64::try_from(count).unwrap() {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&number.to_be_bytes());
        quota.exceeded(&PublicKey(key));
    }
}

#[test]
fn inactive_clients_are_forgotten() {
    let quota = ClientQuota::new(NonZeroU32::MAX);
    submit(&quota, 2 * MAX_INACTIVE);
    assert!(quota.limiter.len() <= MAX_INACTIVE + 1, "{}", quota.limiter.len());
}

/// The quota removes inactive clients whenever its table exceeds a threshold. If most clients are
/// active, the threshold must grow, so that this costly cleanup runs rarely.
#[test]
fn many_active_clients_are_rarely_searched() {
    let an_hour = std::time::Duration::from_secs(3_600);
    let quota = ClientQuota::with(Quota::with_period(an_hour).unwrap());
    submit(&quota, 3 * MAX_INACTIVE);
    assert_eq!(quota.limiter.len(), 3 * MAX_INACTIVE);
    assert!(quota.most.get() > 4 * MAX_INACTIVE, "{}", quota.most.get());
}
