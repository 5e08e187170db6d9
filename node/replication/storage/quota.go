package storage

// A quota (Config.QuotaBytes) limits the size of the keys and their history. The log does not count, as in etcd. Nor
// do the store's files: they grow and shrink with the engine's background work, and differ between members.
//
// A member that has reached its quota rejects its own clients' commands that add data. If it is the leader, the whole
// cluster is low on space (see raft.Core.ReportQuota), and resumes in the same way as after a low disk. Space still
// describes only the volume, so the member does not take the measures for a nearly full disk, such as ending slow
// snapshot downloads.
//
// A command is checked against the size before it. The write that crosses the quota is therefore accepted, and so are
// the writes in flight beside it. In return, the state follows from the size alone: NOSPACE is listed exactly while
// puts fail, and one large put cannot block smaller ones that would fit.

// QuotaUsedBytes returns the size that counts towards the quota, or 0 without a quota.
func (d *Disk) QuotaUsedBytes() int64 {
	if d.cfg.QuotaBytes <= 0 {
		return 0
	}
	return d.Store.DataBytes()
}

// QuotaReached reports whether there is a quota, and the data has reached it.
func (d *Disk) QuotaReached() bool {
	return d.cfg.QuotaBytes > 0 && d.Store.DataBytes() >= d.cfg.QuotaBytes
}

// QuotaBytes returns the quota, or an estimate of the store size at which this member's disk becomes low on space if
// that is less or there is no quota. stored is the result of Store.Size, which is too slow to call twice for a request.
func (d *Disk) QuotaBytes(stored int64) int64 {
	free := d.Space.Free()
	reserveWhenFull := d.cfg.Bounds.low(sizes{volume: d.Space.Size(), store: stored + free})
	onVolume := stored + max(free-reserveWhenFull, 0)
	if d.cfg.QuotaBytes <= 0 {
		return onVolume
	}
	return min(d.cfg.QuotaBytes, onVolume)
}
