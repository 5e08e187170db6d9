package kv

// A restore or a recovery creates a cluster that may lack writes which clients have already seen. Raising (bumping) the
// revision and compacting there makes watchers and caches notice that. Lease holders, however, watch nothing, so they
// would not notice that their keys have changed:
//
//	restore point   lease 7 holds lock x
//	later           the client releases x, and acquires y
//	restore         x is locked for as long as lease 7 is renewed, and a second client can acquire y
//
// Therefore all leases from before the raise become non-renewable. The holder finds out at its next renewal, and x is
// released when the TTL has run out. The two obvious alternatives are unsafe:
//
//   - Revoking the lease would release x at once, although in the usual case its holder is still using it.
//   - Giving the lease another ID would free the ID 7. A client that chooses its own IDs grants 7 again, finds the key
//     x/7, and believes that it holds x. However, that key belongs to the other ID, and expires while the client's
//     renewals succeed.
//
// The store records this as a single log index, meta.renewableFrom: a lease is non-renewable if it was granted before
// that index. A raise is therefore one small atomic write, however many leases exist, and the index is part of every
// snapshot and of Store.Hash. A later lease that reuses the ID has a later index, and is renewable.
//
// Invariant: no put results in a key with a non-renewable lease (see planner.checkPut). Otherwise the holder could
// acquire more locks with a lease that is about to expire. The Loader relies on this; see Loader.nonRenewable.

// beginCluster records the origin of a new cluster. If raiseTo is above the store's revision, it first raises the
// revision, compacts the store there, and makes all leases non-renewable.
func (b *batch) beginCluster(raiseTo Revision, ancestors []uint64) {
	inherited := b.meta.Revision
	if raiseTo > inherited {
		b.meta.Revision = raiseTo
		b.meta.Compacted = raiseTo
		b.meta.renewableFrom = b.meta.Index + 1
		if b.meta.standby.Provenance == HandedOver { // the recovered data may lack a part of the final state
			b.meta.standby.Provenance = Copied
		}
	}

	b.origin = &Origin{Revision: b.meta.Revision, Inherited: inherited, Ancestors: ancestors}
}

// withRenewability returns l with NonRenewable set according to m.renewableFrom. The lease's own row does not store
// that field.
func (m *meta) withRenewability(l Lease) Lease {
	l.NonRenewable = l.Granted < m.renewableFrom
	return l
}
