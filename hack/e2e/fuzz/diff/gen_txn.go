package main

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// maxDepth is the maximum nesting of transactions. maxTxnOps is etcd's limit for the operations of one transaction.
const (
	maxDepth  = 3
	maxTxnOps = 128
)

func (g *generator) txnOp() op {
	switch {
	case g.rarely(150):
		return op{Kind: "Txn", Req: g.fullTxn()}
	case g.rarely(150):
		return op{
			Kind: "Txn",
			Pad:  large + 1,
			Req:  &pb.TxnRequest{Success: []*pb.RequestOp{opPut(&pb.PutRequest{Key: []byte("a")})}},
		}
	}
	for {
		t := g.txn(1, g.rarely(4))
		if g.rarely(10) {
			t.Success = g.rewrite()
		}
		if !putsAndDeletesOpenRange(t) {
			return op{Kind: "Txn", Req: t}
		}
	}
}

// putsAndDeletesOpenRange reports whether a transaction may put a key and also delete it with an open-ended range
// ("\0"). etcd accepts that and Raftsman does not: see docs/reference/differences.md.
func putsAndDeletesOpenRange(t *pb.TxnRequest) bool {
	for _, branch := range [][]*pb.RequestOp{t.GetSuccess(), t.GetFailure()} {
		puts, deletes := writes(branch)
		if len(puts) > 0 && len(deletes) > 0 && slices.Max(puts) >= slices.Min(deletes) {
			return true
		}
		if slices.ContainsFunc(branch, func(o *pb.RequestOp) bool {
			return putsAndDeletesOpenRange(o.GetRequestTxn())
		}) {
			return true
		}
	}
	return false
}

// writes returns the keys that operations put, and the first keys of the open-ended ranges that they delete. It
// includes both branches of nested transactions.
func writes(ops []*pb.RequestOp) (puts, deletes []string) {
	for _, o := range ops {
		if p := o.GetRequestPut(); p != nil {
			puts = append(puts, string(p.GetKey()))
		}
		if d := o.GetRequestDeleteRange(); string(d.GetRangeEnd()) == "\x00" {
			deletes = append(deletes, string(d.GetKey()))
		}
		nested := o.GetRequestTxn()
		p, d := writes(slices.Concat(nested.GetSuccess(), nested.GetFailure()))
		puts, deletes = append(puts, p...), append(deletes, d...)
	}
	return puts, deletes
}

// rewrite puts a key in one nested transaction and deletes it in another. etcd accepts this only in that order.
func (g *generator) rewrite() []*pb.RequestOp {
	p, d := g.put(), g.deleteRequest()
	if g.rarely(2) {
		d.Key, d.RangeEnd = p.Key, nil
	}
	put := opTxn(&pb.TxnRequest{Success: []*pb.RequestOp{opPut(p)}, Failure: []*pb.RequestOp{opPut(p)}})
	remove := opTxn(&pb.TxnRequest{Success: []*pb.RequestOp{opDelete(d)}})
	if g.rarely(6) {
		return []*pb.RequestOp{remove, put}
	}
	return []*pb.RequestOp{put, remove, opRange(&pb.RangeRequest{Key: p.Key})}
}

// fullTxn returns a transaction with about the maximum number of operations, partly in a nested transaction.
func (g *generator) fullTxn() *pb.TxnRequest {
	reads := func(n int) (all []*pb.RequestOp) {
		for range n {
			all = append(all, opRange(&pb.RangeRequest{Key: g.key()}))
		}
		return all
	}

	outer := pick(g, 1, maxTxnOps/2, maxTxnOps-1, maxTxnOps, maxTxnOps+1)
	t := &pb.TxnRequest{}
	if g.rarely(3) {
		for range outer {
			t.Compare = append(t.Compare, &pb.Compare{
				Key:         []byte("a"),
				Result:      pb.Compare_NOT_EQUAL,
				Target:      pb.Compare_VERSION,
				TargetUnion: &pb.Compare_Version{Version: -1},
			})
		}
	} else {
		t.Success = reads(outer - 1)
	}

	inner := &pb.TxnRequest{Success: reads(pick(g, 0, 1, maxTxnOps/2, maxTxnOps-1))}
	t.Success = append(t.Success, opTxn(inner))
	return t
}

func opRange(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}

func opPut(r *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

func opDelete(r *pb.DeleteRangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}}
}

func opTxn(r *pb.TxnRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}
}

// txn returns a random transaction. With reads, it only reads.
func (g *generator) txn(depth int, reads bool) *pb.TxnRequest {
	t := &pb.TxnRequest{}
	for range g.IntN(3) {
		t.Compare = append(t.Compare, g.compare())
	}
	t.Success, t.Failure = g.branch(depth, reads), g.branch(depth, reads)
	return t
}

// branch returns random operations. Most branches write each key only once, because nearly every transaction would be
// rejected otherwise.
func (g *generator) branch(depth int, reads bool) (all []*pb.RequestOp) {
	careless := g.rarely(12)
	for range g.IntN(4) {
		n := g.IntN(10)
		switch {
		case reads || n < 3:
			r := g.sorted(g.rangeRequest())
			if g.rarely(2) {
				r.Revision = 0
			}
			r.Revision = max(r.Revision, 0) // see docs/reference/differences.md
			all = append(all, opRange(r))
		case n < 7:
			all = append(all, opPut(g.put()))
		case n < 8:
			all = append(all, opDelete(g.deleteRequest()))
		case depth < maxDepth:
			all = append(all, opTxn(g.txn(depth+1, reads)))
		case g.rarely(10):
			all = append(all, &pb.RequestOp{})
		}
	}

	if careless {
		return all
	}
	return g.withoutDuplicateWrites(all)
}

// withoutDuplicateWrites removes most puts and transactions after which a key would be written twice.
func (g *generator) withoutDuplicateWrites(ops []*pb.RequestOp) (kept []*pb.RequestOp) {
	for _, o := range ops {
		kept = append(kept, o)
		if (o.GetRequestPut() != nil || o.GetRequestTxn() != nil) && collides(kept) {
			kept = kept[:len(kept)-1]
		}
	}
	return kept
}

// collides reports whether the operations write a key twice. It ignores nested transactions.
func collides(ops []*pb.RequestOp) bool {
	seen := map[string]bool{}
	for _, o := range ops {
		p := o.GetRequestPut()
		if p == nil {
			continue
		}
		if seen[string(p.GetKey())] {
			return true
		}

		seen[string(p.GetKey())] = true
		for _, d := range ops {
			x := d.GetRequestDeleteRange()
			if x != nil && (string(x.GetKey()) == string(p.GetKey()) || len(x.GetRangeEnd()) > 0) {
				return true
			}
		}
	}
	return false
}

func (g *generator) compare() *pb.Compare {
	c := &pb.Compare{
		Key:    g.key(),
		Result: pb.Compare_CompareResult(g.IntN(4)),
		Target: pb.Compare_CompareTarget(g.IntN(5)),
	}

	c.RangeEnd = g.end(c.Key, 4)
	target := c.Target
	if g.rarely(40) {
		target = pb.Compare_CompareTarget(g.IntN(6)) // a value of another type than the target, or none
	}

	switch target {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: g.number()}
	case pb.Compare_CREATE:
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: g.number()}
	case pb.Compare_MOD:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: g.number()}
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{Value: g.value()}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: pick(g, 0, g.lease())}
	}

	if g.rarely(100) {
		c.Result = pick(g, pb.Compare_CompareResult(4), -1)
	}
	if g.rarely(100) {
		c.Target = pick(g, pb.Compare_CompareTarget(5), -1)
	}
	return c
}
