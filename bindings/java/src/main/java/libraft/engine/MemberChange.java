package libraft.engine;

/** One part of a membership change, for {@link Group#changeMembers}. */
public final class MemberChange {
    final long[] numbers;
    final String address;
    final byte[] metadata;

    private MemberChange(int kind, long id, int role, int priority, String address, byte[] metadata) {
        this.numbers = new long[] {kind, id, role, priority};
        this.address = address;
        this.metadata = metadata;
    }

    /**
     * Adds a server that becomes a voter once it has caught up. The server must already be running with
     * {@link Config.Builder#join}.
     */
    public static MemberChange addVoter(long id, String address) {
        return new MemberChange(Constants.CHANGE_ADD, id, MemberRole.VOTER.number, 1, address, null);
    }

    /** Adds a server that replicates the log but does not vote. */
    public static MemberChange addLearner(long id, String address) {
        return new MemberChange(Constants.CHANGE_ADD, id, MemberRole.LEARNER.number, 1, address, null);
    }

    /** Removes a member. It can be added again as long as it keeps its data directory. */
    public static MemberChange remove(long id) {
        return new MemberChange(Constants.CHANGE_REMOVE, id, 0, 0, null, null);
    }

    /** Makes a learner a voter. */
    public static MemberChange promote(long id) {
        return new MemberChange(Constants.CHANGE_SET_ROLE, id, MemberRole.VOTER.number, 0, null, null);
    }

    /** Makes a voter a learner. */
    public static MemberChange demote(long id) {
        return new MemberChange(Constants.CHANGE_SET_ROLE, id, MemberRole.LEARNER.number, 0, null, null);
    }

    /** Sets a member's leadership priority. The default is 1, and -1 makes the member the last choice. */
    public static MemberChange setPriority(long id, int priority) {
        return new MemberChange(Constants.CHANGE_SET_PRIORITY, id, 0, priority, null, null);
    }

    /** Changes the address of a member. */
    public static MemberChange setAddress(long id, String address) {
        return new MemberChange(Constants.CHANGE_SET_ADDRESS, id, 0, 0, address, null);
    }

    /** Sets a member's application-defined metadata. */
    public static MemberChange setMetadata(long id, byte[] metadata) {
        return new MemberChange(Constants.CHANGE_SET_METADATA, id, 0, 0, null, metadata.clone());
    }
}
