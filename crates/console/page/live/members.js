/** The verified members of one epoch. */
export class Members {
  /** @param {import("../sdk/index.js").Trust} trust @param {bigint} epoch */
  constructor(trust, epoch = trust.epoch) {
    const set = trust.membersOf(epoch);
    if (!set) throw new Error(`the members of epoch ${epoch} are not known`);
    this.epoch = epoch;
    this.names = set.members.map((member) => member.name);
    this.quorum = set.quorum;
    this.faults = set.faults;
    /** Whether the first member is a primary that signs alone, and the second its standby. */
    this.isPair = set.isPair;
  }

  /** The member that leads `view`. @param {bigint} view */
  primary(view) {
    return this.isPair ? 0 : Number((this.epoch + view) % BigInt(this.names.length));
  }
}
