//! A mutant is a deliberate bug that at least one test must catch. Only builds with the `mutants`
//! feature and with debug assertions can switch a mutant on. Releases have neither.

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
    IgnoreVotedDigest "m6" "a vote for another digest counts too"
    PreparedBeyondWindow "m7" "a VIEW-CHANGE may name prepared slots beyond the window"
    JoinOneViewChange "m8" "one VIEW-CHANGE suffices to join a view"
    JoinLowestView "m9" "a replica joins the lowest view that any other member names"
    TimeNewViewWithoutQuorum "m10" "the new-view timer starts without a quorum of VIEW-CHANGEs"
    ConstantTimeout "m11" "the view timeout does not double"
    AnyExecutionRestartsTimer "m12" "the execution of any request restarts the request timer"
    BlameForNewestRequest "m13" "the request timer does not restart when a slot commits"
    VoteAfterViewChange "m14" "a replica votes in a view that it has already left"
    RebuildViewChange "m15" "a replica sends two different VIEW-CHANGEs for one view"
    SendBeforeSync "m16" "a message is sent before its record is durable"
    ForgetViewChange "m17" "a VIEW-CHANGE is not recorded"
    IgnoreFailedSync "m18" "a failed sync is ignored"
    LocalCheckpointBeforeDurable "m19" "a replica adopts a local checkpoint before \
        the checkpoint's state is durable"
    AcceptDamagedLog "m20" "log damage is mistaken for a torn write"
    SessionsOutsideState "m21" "sessions are not part of the state"
    RememberLastNumberOnly "m22" "a session remembers only the last number"
    ExecuteAgainInNewView "m23" "a NEW-VIEW executes slots again"
    RollBackInNewView "m24" "a NEW-VIEW rolls the last execution back"
    SkipFirstSlot "m25" "a new primary skips the first slot that it should fill"
    NullBatchIsEmptyBatch "m26" "the null batch has the digest of an empty batch"
    AcceptOldNewView "m27" "a replica accepts a NEW-VIEW for a view that is \
        lower than the view of its own VIEW-CHANGE"
    AcceptPartialReproposals "m28" "a NEW-VIEW may leave out prepared slots"
    PrepareWithoutBatch "m29" "a replica prepares a batch that it does not hold"
    ForgetNewView "m30" "a NEW-VIEW is not recorded"
    LocalCheckpointBeforeExecution "m31" "a replica adopts a block as its local checkpoint \
        before it has executed the block"
    WeakCheckpoint "m32" "f + 1 CHECKPOINTs certify a checkpoint"
    AcceptUncertifiedBlock "m33" "a transferred block needs no certificate"
    AcceptOtherStatePart "m34" "a replica checks fetched state parts only after all have arrived"
    InstallBlocksFirst "m35" "a replica resets its blocks before a fetched state is durable"
    UnsignedEpoch "m36" "signatures leave out the epoch"
    UnsignedLedger "m37" "signatures leave out the ledger id"
    AcceptOtherEpoch "m38" "a replica accepts statements of another epoch"
    KeepReplacedKey "m39" "a key rotation keeps the old vote key"
    VoteAfterLostDisk "m40" "a replica that lost its disk votes at once"
    KeepAllFutureMessages "m43" "messages of future views are kept without bound"
    UnlimitedRepair "m44" "a replica resends messages to peers without a byte limit"
    CheckClockOfReproposals "m45" "a backup checks the timestamps of batches that are proposed again"
    CountExactViewOnly "m46" "the new-view timer ignores VIEW-CHANGEs for higher views"
    AttestBeforeDurable "m47" "an ATTEST is sent before its slot's commit certificate is durable"
    AttestAfterRestart "m48" "a restarted replica reports its height before it catches up"
    ReportEndedEpoch "m49" "members of an ended epoch go on reporting how far they have executed"
    ShowVoidAsOutcome "m50" "a void transaction counts as executed"
    ProveExpiryTooLate "m51" "a state that may have dropped a session is accepted \
        as proof that a transaction of that session expired unexecuted"
    NewViewResetsTimeout "m52" "a NEW-VIEW resets the view timeout"
    NewViewWithoutBatch "m53" "a new primary's NEW-VIEW names batches that the primary lacks"
    PrepareReservedSlots "m54" "a restarted replica prepares slots that it may have prepared before"
    KeepPrimaryAfterRestart "m55" "a restarted primary does not leave its view"
    ExecuteBeyondEpoch "m56" "slots beyond the end of an epoch are executed"
    SuspectOldVotes "m57" "a replica concludes that it has lost data if its log lacks \
        one of its votes at or below its checkpoint"
    CacheWithoutSignature "m58" "the cache of verified signatures ignores the signature's bytes"
    TolerateSlowPrimary "m59" "a slow primary is not suspected"
    WithholdExecutedProposals "m60" "a replica does not resend proposals that it has executed"
    WaitForFullWindow "m61" "a replica waits without end while its window is full"
    AttestChangedResult "m62" "a replica attests a block again after a second execution gave another result"
    AbandonStragglers "m63" "a member that moved to the next view alone waits there for ever"
    ReuseKey "m64" "a member may join with a key that is in use"
    TrustLeaseHoldersClock "m65" "a lease holder leaves no safety margin for clock errors"
    TrustUnsyncedLog "m66" "a restarted replica assumes that the log on its disk is durable"
    TrustUnsyncedBlocks "m67" "a restarted replica assumes that its block files are durable"
    TrustUnsyncedNames "m68" "a restarted replica assumes that the names of its block files are durable"
    IgnoreClockDifference "m70" "a lease holder ignores how much clocks may differ"
    CountSignerTwice "m71" "a certificate may count one signer twice"
    TooFewAnswersToHello "m72" "a restarted replica signs before enough members have answered its HELLO"
    ForgetPreparedCertificate "m73" "a replica sends COMMIT without recording its prepared certificate"
    KeepShortTimeout "m74" "the view timeout does not grow if new views start but commit nothing"
    KeepOtherKeys "m75" "a removed client can still use its other keys"
    KeepRemovedRequests "m76" "replicas keep the requests of removed senders"
    EndKeysWithoutBlock "m77" "an idle ledger makes no block when a replaced key expires"
    TrustPages "m78" "a replica does not verify the state pages that it reads"
    ForgetOldPages "m79" "a replica removes pages that its state still needs"
    CommitUnsyncedPages "m80" "a replica stores a checkpoint without syncing its pages"
    RemovePagesEarly "m81" "a replica removes old pages before the next checkpoint is stored"
    TrustUnsyncedCheckpoint "m82" "a restarted replica assumes that its stored checkpoint is durable"
    FullWindowRestartsTimer "m83" "every full window restarts the request timer"
    IgnoreSalt "m84" "recovery believes frames that lack the log's salt"
    CountStandbyAttest "m85" "a standby's ATTEST certifies a block"
    CountStandbyMark "m86" "a standby's READ-MARK counts"
    ReserveInPair "m87" "a pair's primary reserves slots"
    AbdicateInPair "m88" "a pair's primary abdicates after a restart"
    AwaitStandbyHello "m89" "a pair's primary needs an answer to its HELLO"
    RotatePairPrimary "m90" "a pair's primary changes with the epoch"
    AttestBeforeStored "m91" "a pair's primary does not wait for STORED"
    IgnoreOwnCheckpoint "m92" "a pair's primary compares the standby's height with its log alone"
    HandOverAlone "m93" "a pair's primary ends its epoch without the next primary"
    ReopenWithoutLogs "m94" "a reopening ignores the logs"
    ReopenCommittedOnly "m95" "a reopening ignores prepared certificates"
    ReopenLowestView "m96" "a reopening takes the batch that was prepared in the lowest view"
    ReopenBeyondEpoch "m97" "a reopening executes slots beyond the end of their epoch"
    CountLearnersStore "m98" "a reopening counts the store of a learner"
    IgnoreLostVotes "m99" "a reopening counts a store that has lost votes"
    CheckLastEpochOnly "m100" "a reopening counts stores in the last epoch only"
    TooFewSealedStores "m101" "a reopening is content with u − 1 stores"
    OpenWithoutGap "m102" "a reopened ledger begins right above the old one"
    RolesOfLatestKey "m103" "roles belong to the key that signs, not to the client's first key"
    RangeIncludesEnd "m104" "a grant includes the key at which its range ends"
    CheckFirstOperation "m105" "`kv` checks the rights of the first operation only"
    FreeFailures "m106" "failed transactions are not charged"
    EmptyDefaultAllowsAll "m107" "the role `default` allows everything again once its last grant is gone"
    ChargeVoid "m108" "void transactions are charged"
    IgnoreFuelDebt "m109" "a call gets the whole limit of fuel although a reserve is in debt"
    RunPausedContract "m110" "a paused contract runs"
    ReplaceAnyModule "m111" "a deployment replaces another module than it names"
    ResendAtOnce "m112" "a replica resends a large message that is still on its way"
    OneQueueForAllKeys "m113" "a gateway hands requests over in the order of their arrival"
    HandOverEverything "m114" "a gateway hands over all requests at once, and times them"
    DropInSilence "m115" "a request that expires while it waits gets no answer"
    IgnoreFailedMessage "m116" "a call commits although one of its messages has failed"
    MessageWithoutRight "m117" "a message reaches a contract that the signer may not call"
    ClientOfIsItself "m118" "`client_of` takes every key for a first key"
    OneMemberAgrees "m119" "one member's signed answer counts as agreed"
    TolerateBadService "m120" "bad service never ends a view"
    ForgetLostRequests "m121" "a late request that expires takes its clock along"
    IgnoreBlockTime "m122" "old block times are no bad service"
    KeepLateRequests "m123" "a backup does not plead with late requests"
    LeadForEver "m124" "a view has no term"
    AwaitAbsentPrimary "m125" "a replica waits a whole timeout for a primary that is absent"
}

#[cfg(feature = "mutants")]
thread_local! {
    static ACTIVE: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
}

/// Whether `mutant` is switched on for the replicas that run on the current thread.
#[cfg(all(feature = "mutants", debug_assertions))]
#[inline]
pub fn mutant(mutant: Mutant) -> bool {
    ACTIVE.get() == Some(mutant)
}

/// Returns `false`, since this build has no mutants.
#[cfg(not(all(feature = "mutants", debug_assertions)))]
#[inline(always)]
pub const fn mutant(_mutant: Mutant) -> bool {
    false
}

/// Switches `mutant` on for the replicas that run on the current thread. `None` switches all
/// mutants off.
///
/// # Panics
/// If this build has no debug assertions.
#[cfg(feature = "mutants")]
pub fn activate(mutant: Option<Mutant>) {
    assert!(BUILT_IN || mutant.is_none(), "mutants need debug assertions: use the profile `dev` or `sim`");
    ACTIVE.set(mutant);
}

/// Whether this build can switch mutants on.
pub const BUILT_IN: bool = cfg!(all(feature = "mutants", debug_assertions));
