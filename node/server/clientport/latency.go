package clientport

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// writeMethods are the methods that change keys. A transaction counts as one, even if it only reads.
var writeMethods = []string{pb.KV_Put_FullMethodName, pb.KV_DeleteRange_FullMethodName, pb.KV_Txn_FullMethodName}

// WriteLatencies returns how many puts, deletes and transactions have ended since the start, by their duration: one
// count for each upper bound (seconds), and one for slower calls.
func (p *Port) WriteLatencies() (counts []uint64, bounds []float64) {
	for _, method := range writeMethods {
		buckets, total := p.observer.Durations(method).Buckets()
		if counts == nil { // all methods have the same bounds
			counts = make([]uint64, len(buckets)+1)
			for _, b := range buckets {
				bounds = append(bounds, b.Bound.Seconds())
			}
		}

		var faster uint64
		for i, b := range buckets {
			counts[i] += b.Count - faster
			faster = b.Count
		}
		counts[len(buckets)] += total - faster
	}
	return counts, bounds
}
