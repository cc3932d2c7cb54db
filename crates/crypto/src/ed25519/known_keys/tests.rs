use super::*;
use crate::claim::Rule;
use crate::ed25519::Ed25519Verifier;
use crate::ed25519::tests::{members, vectors};
use curve25519_dalek::constants::EIGHT_TORSION;
use quorate_types::Signature;

const SECRET: u8 = 11;

/// Returns the curve point `secret * B + EIGHT_TORSION[torsion]` as a public key, where B is the
/// base point. A nonzero `torsion` thus adds a point of small order to the ordinary key.
fn key(secret: u8, torsion: usize) -> PublicKey {
    PublicKey((EdwardsPoint::mul_base(&secret.into()) + EIGHT_TORSION[torsion]).compress().0)
}

/// Signs with the private scalar `secret`, and uses `key(nonce, torsion)` as the signature's point
/// R. The signature is always valid under ZIP-215. Under the strict rule, it is valid only if the
/// small-order components of R and of the public key cancel out in the verification equation.
fn crafted((secret, public): (u8, PublicKey), (nonce, torsion): (u8, usize), rule: Rule) -> Claim {
    let mut signature = Signature([0; 64]);
    signature.0[..32].copy_from_slice(&key(nonce, torsion).0);
    let mut claim = Claim::new(public, vec![nonce], signature, rule);
    let k = Terms::of(&claim).unwrap().k;
    claim.signature.0[32..].copy_from_slice((Scalar::from(nonce) + k * Scalar::from(secret)).as_bytes());
    claim
}

/// Adds `more` to the signature's scalar s. The sum is not reduced modulo the group order.
fn add_to_s(claim: &mut Claim, more: &Scalar) {
    let mut carry = 0;
    for (byte, more) in claim.signature.0[32..].iter_mut().zip(more.as_bytes()) {
        [*byte, carry] = (u16::from(*byte) + u16::from(*more) + u16::from(carry)).to_le_bytes();
    }
}

/// Asserts that `verifier` accepts the same signatures as `Ed25519Verifier`, which uses the Ed25519
/// libraries. Passes the signatures to `verifier` one at a time, then in pairs, then all at once.
/// Returns how many are valid.
fn compare(verifier: &MemberVerifier, claims: &[Claim]) -> usize {
    let expected: Vec<bool> = claims.chunks(1).flat_map(|one| Ed25519Verifier.verify(one)).collect();
    for size in [1, 2, claims.len()] {
        let found: Vec<bool> = claims.chunks(size).flat_map(|some| verifier.verify(some)).collect();
        assert_eq!(found, expected, "{size} at a time");
    }
    expected.into_iter().filter(|valid| *valid).count()
}

#[test]
fn crafted_signatures_get_the_same_verdicts_as_from_the_libraries() {
    // The cases include points of small order: a secret of 0 gives a public key of small order, and
    // a nonce of 0 gives an R of small order.
    for (secret, torsion) in [(SECRET, 0), (SECRET, 1), (SECRET, 4), (0, 0), (0, 1)] {
        let signer = (secret, key(secret, torsion));
        let all = |rule| -> Vec<Claim> {
            (0..8)
                .flat_map(|nonce| (0..8).map(move |torsion| crafted(signer, (nonce, torsion), rule)))
                .collect()
        };
        for member in [signer.1, key(99, 0)] {
            let verifier = MemberVerifier::new(&members(member));
            assert_eq!(compare(&verifier, &all(Rule::Zip215)), 64);
            let strict = compare(&verifier, &all(Rule::Strict));
            assert!(if secret == 0 { strict == 0 } else { (1..32).contains(&strict) }, "{strict}");
        }
    }
}

#[test]
fn the_shortcuts_accept_valid_signatures_without_the_libraries() {
    let signer = (SECRET, key(SECRET, 0));
    let verifier = MemberVerifier::new(&members(signer.1));
    let claims: Vec<Claim> = (1..4).map(|nonce| crafted(signer, (nonce, 0), Rule::Strict)).collect();
    assert_eq!(verifier.accepted_of_members(claims.iter().enumerate()), [0, 1, 2]);
    assert_eq!(verifier.sum_holds(&claims.iter().chain(&vectors()).collect::<Vec<_>>()), Some(true));
}

#[test]
fn changed_signatures_are_refused() {
    let signer = (SECRET, key(SECRET, 0));
    for (member, rule) in [(signer.1, Rule::Strict), (signer.1, Rule::Zip215), (key(99, 0), Rule::Zip215)] {
        let valid = crafted(signer, (5, 0), rule);
        let changed = |change: &dyn Fn(&mut Claim)| {
            let mut claim = valid.clone();
            change(&mut claim);
            [claim, valid.clone()]
        };
        let mut pairs: Vec<_> = (0..64).map(|at| changed(&|claim| claim.signature.0[at] ^= 0x80)).collect();
        pairs.push(changed(&|claim| claim.message.push(0)));
        pairs.push(changed(&|claim| claim.key = key(99, 0)));
        // Add the group order L to s, as L − 1 and then 1. The verification equation still holds,
        // but the verifier must refuse an s that is not reduced.
        pairs.push(changed(&|claim| {
            [-Scalar::ONE, Scalar::ONE].iter().for_each(|more| add_to_s(claim, more))
        }));
        assert_eq!(compare(&MemberVerifier::new(&members(member)), pairs.as_flattened()), pairs.len());
    }
}

#[test]
fn errors_of_two_signatures_do_not_cancel_out() {
    let signer = (SECRET, key(SECRET, 0));
    let claims = [(1, Scalar::ONE), (2, -Scalar::ONE)].map(|(nonce, error)| {
        let mut claim = crafted(signer, (nonce, 0), Rule::Zip215);
        let s = Terms::of(&claim).unwrap().s + error;
        claim.signature.0[32..].copy_from_slice(s.as_bytes());
        claim
    });
    assert_eq!(MemberVerifier::new(&members(key(99, 0))).verify(&claims), [false; 2]);
}

#[test]
fn the_keys_of_clients_take_bounded_memory() {
    let verifier = MemberVerifier::new(&members(key(99, 0)));
    let keys = (0_u32..).map(|number| PublicKey(crate::sha256(&number.to_be_bytes()).0));
    assert_eq!(
        keys.filter_map(|key| verifier.decoded(&key)).take(MAX_CLIENT_KEYS + 5).count(),
        MAX_CLIENT_KEYS + 5
    );
    assert_eq!(verifier.clients.lock().unwrap().len(), 5);
}

/// Batch verification relies on this sum. On processors with AVX-512 IFMA, curve25519-dalek 5.0.0
/// gets it wrong. The three points are those that its authors published with the fix.
#[test]
fn the_vector_code_sums_points_with_extreme_limbs_correctly() {
    let decode = |text| CompressedEdwardsY(hex::FromHex::from_hex(text).unwrap()).decompress().unwrap();
    let a = decode("9fcf3efa6d9a76544361721c251451d40f9b8ddfb6e5fa7f2f259511cb593cdf");
    let b = decode("bf3f1a1b1eeffe7b314612bc48d227fe6b4af13d7ee2e4abe3466ecda70ba0d0");
    let c = decode("35d9a062e4f3baf9f2c050e43bd9acf67781133c5ce256e7f5abdc29419164de");
    let sum = EdwardsPoint::vartime_multiscalar_mul([Scalar::ONE; 3], [a, b, c]);
    // The operator `+` uses plain code on every processor.
    assert_eq!(sum.compress(), (a + b + c).compress());
}
