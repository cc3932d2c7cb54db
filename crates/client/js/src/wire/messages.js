// Generated from proto/quorate/v1/ledger.proto, which explains each field. Do not edit: run
// `QUORATE_REWRITE=1 node --test test/wire.test.js`.

/**
 * @typedef {{ ledgerId: Uint8Array, sender: Uint8Array, session: bigint, number: bigint, validUntilMs: bigint,
 *   app: string, payload: Uint8Array, signature: Uint8Array, }} Transaction
 * @typedef {{ tx: Transaction | null, waitMs: number, }} SubmitAndWaitRequest
 * @typedef {{ txid: Uint8Array, waitMs: number, }} GetOutcomeRequest
 * @typedef {{ txid: Uint8Array, receipt: Receipt | null, superseded: Receipt | null, refused: Refused | null,
 *   unknown: Unknown | null, }} Outcome
 * @typedef {{ code: string, retryAfterMs: number, overBudget: boolean, result: Uint8Array, }} Refused
 * @typedef {{ why: string, }} Unknown
 * @typedef {{ index: number, count: number, siblings: Uint8Array[], }} Path
 * @typedef {{ tx: Transaction | null, txPath: Path | null, result: Uint8Array, resultPath: Path | null,
 *   header: Header | null, certificate: Certificate | null, links: Header[], }} Receipt
 * @typedef {{ keys: Uint8Array[], atLeast: bigint, notBeforeMs: bigint, waitMs: number, askedMs: bigint,
 *   }} ProveStateRequest
 * @typedef {{ header: Header | null, certificate: Certificate | null, links: Header[], leaves: ProvenLeaf[],
 *   silentMs: bigint, askedMs: bigint, }} ProvenState
 * @typedef {{ value: Uint8Array | null, siblings: Uint8Array[], terminal: Uint8Array, }} ProvenLeaf
 * @typedef {{ nonce: Uint8Array, }} GetMarkRequest
 * @typedef {{ nonce: Uint8Array, member: number, }} RelayMarkRequest
 * @typedef {{ member: number, epoch: bigint, executed: bigint, signature: Uint8Array, }} Mark
 * @typedef {{ ledgerId: Uint8Array, height: bigint, parent: Uint8Array, txRoot: Uint8Array, resultRoot: Uint8Array,
 *   stateRoot: Uint8Array, membersHash: Uint8Array, timeMs: bigint, txCount: number, batchDigest: Uint8Array,
 *   epoch: bigint, }} Header
 * @typedef {{ height: bigint, headerHash: Uint8Array, epoch: bigint, kind: number, votes: Vote[], }} Certificate
 * @typedef {{ member: number, signature: Uint8Array, }} Vote
 * @typedef {{ kvGet: Uint8Array | null, kvList: KvList | null, topic: Uint8Array | null, topicRead: TopicRead | null,
 *   topicList: TopicList | null, session: SessionQuery | null, kvExpiring: KvExpiring | null, kvKeys: KvKeys | null,
 *   topicPage: TopicPage | null, kvScan: KvScan | null, askedMs: bigint, }} ReadLocalRequest
 * @typedef {{ prefix: Uint8Array, after: Uint8Array, limit: number, }} KvList
 * @typedef {{ prefix: Uint8Array, after: Uint8Array, limit: number, }} KvKeys
 * @typedef {{ prefix: Uint8Array, after: Uint8Array | null, limit: number, withoutValues: boolean, }} KvScan
 * @typedef {{ topic: Uint8Array, from: bigint, limit: number, }} TopicRead
 * @typedef {{ prefix: Uint8Array, limit: number, }} TopicList
 * @typedef {{ prefix: Uint8Array, after: Uint8Array, limit: number, }} TopicPage
 * @typedef {{ prefix: Uint8Array, after: Uint8Array, limit: number, }} KvExpiring
 * @typedef {{ sender: Uint8Array, session: bigint, }} SessionQuery
 * @typedef {{ height: bigint, blockTimeMs: bigint, entries: KvEntry[], topics: TopicInfo[], topicEntries: TopicEntry[],
 *   session: Session | null, silentMs: bigint, askedMs: bigint, more: boolean | null, next: Uint8Array,
 *   }} ReadLocalResponse
 * @typedef {{ questions: Uint8Array[], atLeast: bigint, anchor: bigint | null, local: boolean, waitMs: number,
 *   forFile: boolean, }} PagesRequest
 * @typedef {{ height: bigint, blockTimeMs: bigint, headerHash: Uint8Array, epoch: bigint, pages: Page[],
 *   silentMs: bigint, }} Pages
 * @typedef {{ rows: Uint8Array, next: Uint8Array, votes: Vote[], }} Page
 * @typedef {{ keys: KvScan | null, topics: TopicPage | null, leases: KvScan | null, expiring: ExpiringSince | null,
 *   app: AppScan | null, height: bigint, askedMs: bigint, }} ReadListRequest
 * @typedef {{ keys: KvExpiring | null, height: bigint, blockTimeMs: bigint, }} ExpiringSince
 * @typedef {{ app: string, prefix: Uint8Array, after: Uint8Array | null, limit: number, }} AppScan
 * @typedef {{ page: ReadLocalResponse | null, mayLack: boolean, proof: ProvenState | null, }} ListPage
 * @typedef {{ key: Uint8Array, value: Uint8Array, height: bigint, index: number, expiresMs: bigint | null, }} KvEntry
 * @typedef {{ topic: Uint8Array, length: bigint, hash: Uint8Array, }} TopicInfo
 * @typedef {{ index: bigint, entry: Uint8Array, txid: Uint8Array, height: bigint, sender: Uint8Array, }} TopicEntry
 * @typedef {{ exists: boolean, low: bigint, }} Session
 * @typedef {{ height: bigint, withoutOutputs: boolean, }} GetBlockRequest
 * @typedef {{ fromHeight: bigint, withoutOutputs: boolean, }} SubscribeRequest
 * @typedef {{ header: Header | null, headerHash: Uint8Array, certificate: Certificate | null, txs: BlockTransaction[],
 *   }} Block
 * @typedef {{ tx: Transaction | null, result: Uint8Array, }} BlockTransaction
 * @typedef {{ fromHeight: bigint, limit: number, }} GetHeadersRequest
 * @typedef {{ headers: CertifiedHeader[], certified: bigint, oldest: bigint, }} Headers
 * @typedef {{ header: Header | null, certificate: Certificate | null, blockBytes: bigint, }} CertifiedHeader
 * @typedef {{ fromEpoch: bigint, }} GetHandoversRequest
 * @typedef {{ handovers: Handover[], }} Handovers
 * @typedef {{ header: Header | null, certificate: Certificate | null, nextMembers: Uint8Array, }} Handover
 * @typedef {{ }} GetMembersRequest
 * @typedef {{ epoch: bigint, members: Uint8Array, nextMembers: Uint8Array, approvals: number, proposals: Proposal[],
 *   height: bigint, }} Members
 * @typedef {{ id: Uint8Array, pending: Uint8Array, }} Proposal
 * @typedef {{ clients: AccessPage | null, formerClients: AccessPage | null, operators: AccessPage | null,
 *   proposals: AccessPage | null, roles: AccessPage | null, holders: AccessPage | null, rightsOf: Uint8Array | null,
 *   rules: number, }} GetAccessRequest
 * @typedef {{ after: Uint8Array, limit: number, name: string, }} AccessPage
 * @typedef {{ height: bigint, blockTimeMs: bigint, registry: string, approvals: number, rules: number,
 *   viewTimeoutMs: bigint, viewTimeoutMaxMs: bigint, clients: AccessClient[], operators: AccessOperator[],
 *   proposals: Proposal[], next: Uint8Array, applications: string[], roles: AccessRole[], rights: ClientRights | null,
 *   defaultBudget: bigint | null, }} Access
 * @typedef {{ name: string, budget: bigint | null, grants: Grant[], }} AccessRole
 * @typedef {{ app: string | null, from: Uint8Array, to: Uint8Array | null, read: boolean, write: boolean, }} Grant
 * @typedef {{ client: Uint8Array, roles: string[], budget: bigint | null, used: bigint, }} ClientRights
 * @typedef {{ key: Uint8Array, name: string, record: Uint8Array, }} AccessClient
 * @typedef {{ key: Uint8Array, name: string, person: Uint8Array, }} AccessOperator
 * @typedef {{ }} GetStatusRequest
 * @typedef {{ node: string, member: number, ledgerId: Uint8Array, ledgerName: string, version: string, epoch: bigint,
 *   view: bigint, active: boolean, primary: number, members: number, faults: number, quorum: number,
 *   quorumText: string, state: string, why: string, base: bigint, stable: bigint, proposed: bigint, committed: bigint,
 *   executed: bigint, certified: bigint, custody: bigint, peers: PeerStatus[], limits: Limits | null,
 *   cpuSeconds: number, wallMs: bigint, ledgerTimeMs: bigint, pid: bigint, crashOnly: boolean, uptimeMs: bigint,
 *   alarms: string[], rules: RulesStatus[], applicationPanic: ApplicationPanic | null, twoResults: TwoResults | null,
 *   notReady: string, certificateExpiresMs: bigint | null, registry: string, spareOperatorKeys: number | null,
 *   stableCheckpoint: bigint, localCheckpoint: bigint, poolRequests: bigint, pair: PairStatus | null, sealed: boolean,
 *   predecessor: Predecessor | null, alarmDetails: Alarm[], whyKind: string, history: History | null, }} Status
 * @typedef {{ firstBlock: bigint, firstWanted: bigint, lacking: BlockRange[], obstacle: string, }} History
 * @typedef {{ first: bigint, last: bigint, }} BlockRange
 * @typedef {{ kind: string, text: string, height: bigint, lastHeight: bigint, peer: string, }} Alarm
 * @typedef {{ state: string, stored: bigint, unreplicatedBlocks: bigint, firstBlock: bigint, }} PairStatus
 * @typedef {{ ledgerId: Uint8Array, endHeight: bigint, openingHeight: bigint, }} Predecessor
 * @typedef {{ application: string, txid: Uint8Array, height: bigint, message: string, }} ApplicationPanic
 * @typedef {{ application: string, active: number, known: number, }} RulesStatus
 * @typedef {{ height: bigint, sides: Side[], }} TwoResults
 * @typedef {{ members: number[], }} Side
 * @typedef {{ member: number, name: string, connected: boolean, rttUs: bigint, unreachable: string, rivals: string[],
 *   traffic: Traffic | null, abstains: boolean, }} PeerStatus
 * @typedef {{ bytesPerSecond: bigint, lossPpm: number, fullPpm: number, }} Traffic
 * @typedef {{ }} GetWaitsRequest
 * @typedef {{ status: Status | null, requests: bigint, oldestMs: bigint | null, slot: SlotWait | null,
 *   viewChange: ViewChangeWait | null, hello: MembersWait | null, checkpoint: MembersWait | null,
 *   certificate: MembersWait | null, fetching: bigint | null, suspicions: SuspicionOf[], timers: TimerLeft[],
 *   links: LinkState[], }} Waits
 * @typedef {{ seq: bigint, step: string, by: number[], }} SlotWait
 * @typedef {{ view: bigint, primary: number, by: number[], opened: boolean, }} ViewChangeWait
 * @typedef {{ height: bigint, by: number[], }} MembersWait
 * @typedef {{ member: number, reason: string, }} SuspicionOf
 * @typedef {{ timer: string, leftMs: bigint, }} TimerLeft
 * @typedef {{ member: number, connected: boolean, heardMs: bigint | null, }} LinkState
 * @typedef {{ after: bigint, slot: bigint, }} GetActivityRequest
 * @typedef {{ run: bigint, nowUs: bigint, events: ViewEvent[], votes: SeenStatement[], }} Activity
 * @typedef {{ member: number, statement: Uint8Array, signature: Uint8Array, atUs: bigint, }} SeenStatement
 * @typedef {{ index: bigint, atUs: bigint, epoch: bigint, view: bigint, kind: string, member: number, reason: string,
 *   statement: Uint8Array, signature: Uint8Array, primaryHeardUs: bigint | null, }} ViewEvent
 * @typedef {{ blockMaxTxs: number, blockMaxBytes: number, maxTxBytes: number, checkpointEvery: bigint, window: bigint,
 *   depth: bigint, maxValidityMs: bigint, sessionWindow: number, sessionsPerClient: number, maxClockSkewMs: bigint,
 *   }} Limits
 * @typedef {{ }} GetGenesisRequest
 * @typedef {{ text: string, }} Genesis
 * @typedef {{ name: string, payload: Uint8Array, atLeast: bigint, }} QueryContractRequest
 * @typedef {{ height: bigint, blockTimeMs: bigint, reason: number, output: Uint8Array, fuel: bigint, }} ContractAnswer
 * @typedef {{ name: string, }} GetContractCallsRequest
 * @typedef {{ committed: bigint, failed: bigint, fuel: bigint, recent: ContractCall[], }} ContractCalls
 * @typedef {{ txid: Uint8Array, height: bigint, index: number, committed: boolean, fuel: bigint, }} ContractCall
 * @typedef {{ Transaction: Transaction, SubmitAndWaitRequest: SubmitAndWaitRequest,
 *   GetOutcomeRequest: GetOutcomeRequest, Outcome: Outcome, Refused: Refused, Unknown: Unknown, Path: Path,
 *   Receipt: Receipt, ProveStateRequest: ProveStateRequest, ProvenState: ProvenState, ProvenLeaf: ProvenLeaf,
 *   GetMarkRequest: GetMarkRequest, RelayMarkRequest: RelayMarkRequest, Mark: Mark, Header: Header,
 *   Certificate: Certificate, Vote: Vote, ReadLocalRequest: ReadLocalRequest, KvList: KvList, KvKeys: KvKeys,
 *   KvScan: KvScan, TopicRead: TopicRead, TopicList: TopicList, TopicPage: TopicPage, KvExpiring: KvExpiring,
 *   SessionQuery: SessionQuery, ReadLocalResponse: ReadLocalResponse, PagesRequest: PagesRequest, Pages: Pages,
 *   Page: Page, ReadListRequest: ReadListRequest, ExpiringSince: ExpiringSince, AppScan: AppScan, ListPage: ListPage,
 *   KvEntry: KvEntry, TopicInfo: TopicInfo, TopicEntry: TopicEntry, Session: Session, GetBlockRequest: GetBlockRequest,
 *   SubscribeRequest: SubscribeRequest, Block: Block, BlockTransaction: BlockTransaction,
 *   GetHeadersRequest: GetHeadersRequest, Headers: Headers, CertifiedHeader: CertifiedHeader,
 *   GetHandoversRequest: GetHandoversRequest, Handovers: Handovers, Handover: Handover,
 *   GetMembersRequest: GetMembersRequest, Members: Members, Proposal: Proposal, GetAccessRequest: GetAccessRequest,
 *   AccessPage: AccessPage, Access: Access, AccessRole: AccessRole, Grant: Grant, ClientRights: ClientRights,
 *   AccessClient: AccessClient, AccessOperator: AccessOperator, GetStatusRequest: GetStatusRequest, Status: Status,
 *   History: History, BlockRange: BlockRange, Alarm: Alarm, PairStatus: PairStatus, Predecessor: Predecessor,
 *   ApplicationPanic: ApplicationPanic, RulesStatus: RulesStatus, TwoResults: TwoResults, Side: Side,
 *   PeerStatus: PeerStatus, Traffic: Traffic, GetWaitsRequest: GetWaitsRequest, Waits: Waits, SlotWait: SlotWait,
 *   ViewChangeWait: ViewChangeWait, MembersWait: MembersWait, SuspicionOf: SuspicionOf, TimerLeft: TimerLeft,
 *   LinkState: LinkState, GetActivityRequest: GetActivityRequest, Activity: Activity, SeenStatement: SeenStatement,
 *   ViewEvent: ViewEvent, Limits: Limits, GetGenesisRequest: GetGenesisRequest, Genesis: Genesis,
 *   QueryContractRequest: QueryContractRequest, ContractAnswer: ContractAnswer,
 *   GetContractCallsRequest: GetContractCallsRequest, ContractCalls: ContractCalls, ContractCall: ContractCall,
 *   }} Messages
 */

export {};
