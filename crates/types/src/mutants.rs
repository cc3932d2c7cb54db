//! A mutant is a deliberate bug that at least one test must catch. Only builds with the `mutants`
//! feature can switch a mutant on. Releases never enable the feature.

// Keep mutants out of releases: a build without debug assertions counts as a release, and fails to
// compile with the `mutants` feature.
#[cfg(all(feature = "mutants", not(debug_assertions)))]
compile_error!("the feature `mutants` needs debug assertions: use the profile `dev` or `sim`");

macro_rules! mutants {
    ($($name:ident $id:literal $mistake:literal)*) => {
        /// A deliberate bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mutant {
            $(#[doc = $mistake] $name,)*
        }

        impl Mutant {
            /// All mutants.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// The mutant's id, as used in the documentation and by `quorate-sim --mutant`.
            pub const fn id(self) -> &'static str {
                match self { $(Self::$name => $id,)* }
            }

            /// The mutant whose id is `id`, if any.
            pub fn of_id(id: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|mutant| mutant.id() == id)
            }

            /// A human-readable description of the bug.
            pub const fn mistake(self) -> &'static str {
                match self { $(Self::$name => $mistake,)* }
            }
        }
    };
}

mutants! {
    CountPrimaryPrepare "m1" "the PREPARE of a primary counts as a vote"
    ReproposeLowestView "m2" "a new primary takes the batch that was prepared in the lowest view"
    CountViewChangeMessages "m3" "VIEW-CHANGE messages are counted, not their senders"
    FixedQuorum "m4" "a quorum has 2f + 1 members, whatever n is"
    MixViewsInQuorum "m5" "a quorum may mix votes of several views"
    IgnoreVotedDigest "m6" "votes count whatever digest they name"
    PreparedBeyondWindow "m7" "a VIEW-CHANGE may name prepared slots beyond the window"
    JoinOneViewChange "m8" "one VIEW-CHANGE suffices to join a view"
    JoinLowestView "m9" "a replica joins the lowest view that any other member names"
    TimeNewViewWithoutQuorum "m10" "the new-view timer starts without a quorum of VIEW-CHANGEs"
    ConstantTimeout "m11" "the view timeout does not double"
    AnyExecutionRestartsTimer "m12" "the execution of any request restarts the request timer"
    BlameForNewestRequest "m13" "the request timer does not restart when another request becomes the oldest"
    VoteAfterViewChange "m14" "a replica votes in a view after its VIEW-CHANGE left it"
    RebuildViewChange "m15" "a replica sends two different VIEW-CHANGEs for one view"
    SendBeforeSync "m16" "messages leave before their records are durable"
    ForgetViewChange "m17" "a VIEW-CHANGE is not recorded"
    IgnoreFailedSync "m18" "a failed sync is ignored"
    LocalCheckpointBeforeDurable "m19" "a checkpoint counts before its state is durable"
    AcceptDamagedLog "m20" "damage in the log passes for a torn tail"
    SessionsOutsideState "m21" "sessions are not part of the state"
    RememberLastNumberOnly "m22" "a session remembers only the last number"
    ExecuteAgainInNewView "m23" "a NEW-VIEW executes slots again"
    RollBackInNewView "m24" "a NEW-VIEW rolls the last execution back"
    SkipFirstSlot "m25" "a new primary skips the first slot that it should fill"
    NullBatchIsEmptyBatch "m26" "the null batch has the digest of an empty batch"
    AcceptOldNewView "m27" "a replica accepts a NEW-VIEW below its own VIEW-CHANGE"
    AcceptPartialReproposals "m28" "a NEW-VIEW may leave out prepared slots"
    PrepareWithoutBatch "m29" "a replica prepares a batch that it does not hold"
    ForgetNewView "m30" "a NEW-VIEW is not recorded"
    LocalCheckpointBeforeExecution "m31" "a checkpoint counts before the replica has executed it"
    WeakCheckpoint "m32" "f + 1 CHECKPOINTs certify a checkpoint"
    AcceptUncertifiedBlock "m33" "a transferred block needs no certificate"
    AcceptOtherStatePart "m34" "the parts of a transferred state are checked only once all are there"
    InstallBlocksFirst "m35" "an installed state changes the blocks before the state is durable"
    UnsignedEpoch "m36" "signatures leave out the epoch"
    UnsignedLedger "m37" "signatures leave out the ledger id"
    AcceptOtherEpoch "m38" "a replica accepts statements of another epoch"
    KeepReplacedKey "m39" "a member keeps the key that it replaced"
    VoteAfterLostDisk "m40" "a replica that lost its disk votes at once"
    KeepAllFutureMessages "m43" "messages of future views are kept without bound"
    UnlimitedRepair "m44" "a replica sends peers what they lack without a limit on bytes"
    CheckClockOfReproposals "m45" "a replica judges the time of batches that a NEW-VIEW proposes again"
    CountExactViewOnly "m46" "the new-view timer ignores VIEW-CHANGEs for higher views"
    AttestBeforeDurable "m47" "an ATTEST leaves before the commit certificate of its slot is durable"
    AttestAfterRestart "m48" "a restarted replica reports at once how far it has executed"
    ReportEndedEpoch "m49" "members of an ended epoch go on reporting how far they have executed"
    ShowVoidAsOutcome "m50" "a void inclusion is shown as an outcome"
    ProveExpiryTooLate "m51" "a state that may have forgotten a session proves an expiry"
    NewViewResetsTimeout "m52" "a NEW-VIEW resets the view timeout"
    NewViewWithoutBatch "m53" "a new primary sends NEW-VIEW without the batches that it names"
    PrepareReservedSlots "m54" "a restarted replica prepares slots that it may have prepared before"
    KeepPrimaryAfterRestart "m55" "a restarted primary does not leave its view"
    ExecuteBeyondEpoch "m56" "slots beyond the end of an epoch are executed"
    SuspectOldVotes "m57" "a replica believes that votes at or below its checkpoint are lost"
    CacheWithoutSignature "m58" "the cache of valid signatures compares everything but the signature"
    TolerateSlowPrimary "m59" "a slow primary is not suspected"
    WithholdExecutedProposals "m60" "a replica does not resend proposals that it has executed"
    WaitForFullWindow "m61" "a replica waits without end while its window is full"
    AttestChangedResult "m62" "a replica attests a block again after a second execution gave another result"
    AbandonStragglers "m63" "the members leave one of them waiting in the next view for ever"
    ReuseKey "m64" "a member may join with a key that is in use"
    TrustLeaseHoldersClock "m65" "a lease holder uses the whole lease, whatever its clock does"
    TrustUnsyncedLog "m66" "a restarted replica assumes that the log on its disk is durable"
    TrustUnsyncedBlocks "m67" "a restarted replica assumes that its block files are durable"
    TrustUnsyncedNames "m68" "a restarted replica assumes that the names of its block files are durable"
    IgnoreClockDifference "m70" "a lease holder ignores how much clocks may differ"
    CountSignerTwice "m71" "a certificate may count one signer twice"
    TooFewAnswersToHello "m72" "a restarted replica signs statements before the last necessary answer to HELLO"
    ForgetPreparedCertificate "m73" "a replica sends COMMIT without recording its prepared certificate"
    KeepShortTimeout "m74" "the view timeout does not grow if views open in time but order nothing"
    KeepOtherKeys "m75" "a removed client can still use its other keys"
    KeepRemovedRequests "m76" "replicas keep the requests of removed senders"
    EndKeysWithoutBlock "m77" "an idle ledger makes no block when a replaced key expires"
    TrustPages "m78" "a replica does not check the pages of the state that it reads"
    ForgetOldPages "m79" "a replica removes pages that its state still needs"
    CommitUnsyncedPages "m80" "a replica stores a checkpoint without syncing its pages"
    RemovePagesEarly "m81" "a replica removes old pages before the next checkpoint is stored"
    TrustUnsyncedCheckpoint "m82" "a restarted replica assumes that its stored checkpoint is durable"
}

#[cfg(feature = "mutants")]
thread_local! {
    static ACTIVE: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
}

/// Whether `mutant` is switched on for the replicas that run on the current thread.
#[cfg(feature = "mutants")]
pub fn mutant(mutant: Mutant) -> bool {
    ACTIVE.get() == Some(mutant)
}

/// Returns `false`, since the `mutants` feature is disabled.
#[cfg(not(feature = "mutants"))]
#[inline(always)]
pub const fn mutant(_mutant: Mutant) -> bool {
    false
}

/// Switches `mutant` on for the replicas that run on the current thread. `None` switches all
/// mutants off.
#[cfg(feature = "mutants")]
pub fn activate(mutant: Option<Mutant>) {
    ACTIVE.set(mutant);
}

/// Whether this build can switch mutants on.
pub const BUILT_IN: bool = cfg!(feature = "mutants");
