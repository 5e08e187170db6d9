package etcdapi

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// The from functions in this file validate etcd requests and convert them to the store's types. They return the same
// errors as etcd. Package wire converts the store's results to etcd responses.

func fromRange(r *pb.RangeRequest) (*command.RangeRequest, error) {
	_, orderExists := pb.RangeRequest_SortOrder_name[int32(r.GetSortOrder())]
	_, targetExists := pb.RangeRequest_SortTarget_name[int32(r.GetSortTarget())]
	switch {
	case len(r.GetKey()) == 0:
		return nil, rpctypes.ErrGRPCEmptyKey
	case !orderExists || !targetExists:
		return nil, rpctypes.ErrGRPCInvalidSortOption
	}

	q := &command.RangeRequest{ // the store uses etcd's numbers for sort orders and targets
		Key:       r.GetKey(),
		End:       r.GetRangeEnd(),
		Limit:     r.GetLimit(),
		Revision:  kv.Revision(r.GetRevision()),
		Order:     command.SortOrder(r.GetSortOrder()),
		Target:    command.SortTarget(r.GetSortTarget()),
		KeysOnly:  r.GetKeysOnly(),
		CountOnly: r.GetCountOnly(),
		MinMod:    kv.Revision(r.GetMinModRevision()),
		MaxMod:    kv.Revision(r.GetMaxModRevision()),
		MinCreate: kv.Revision(r.GetMinCreateRevision()),
		MaxCreate: kv.Revision(r.GetMaxCreateRevision()),
	}
	if q.Target == command.SortByKey && q.Order == command.SortAscend {
		// Keys are read in this order anyway. Without a sort, the read can stop as soon as it reaches the limit.
		q.Order = command.SortNone
	}

	return q, nil
}

func fromPut(r *pb.PutRequest) (*command.PutRequest, error) {
	switch {
	case len(r.GetKey()) == 0:
		return nil, rpctypes.ErrGRPCEmptyKey
	case r.GetIgnoreValue() && len(r.GetValue()) != 0:
		return nil, rpctypes.ErrGRPCValueProvided
	case r.GetIgnoreLease() && r.GetLease() != 0:
		return nil, rpctypes.ErrGRPCLeaseProvided
	}
	return &command.PutRequest{
		Key:         r.GetKey(),
		Value:       r.GetValue(),
		Lease:       r.GetLease(),
		PrevKV:      r.GetPrevKv(),
		IgnoreValue: r.GetIgnoreValue(),
		IgnoreLease: r.GetIgnoreLease(),
	}, nil
}

func fromDelete(r *pb.DeleteRangeRequest) (*command.DeleteRequest, error) {
	if len(r.GetKey()) == 0 {
		return nil, rpctypes.ErrGRPCEmptyKey
	}
	return &command.DeleteRequest{Key: r.GetKey(), End: r.GetRangeEnd(), PrevKV: r.GetPrevKv()}, nil
}

// fromTxn converts a transaction, including nested transactions. remaining is the maximum number of operations. As in
// etcd, a nested transaction may use whatever part of that limit its parent has not used.
func fromTxn(r *pb.TxnRequest, remaining int) (t command.Txn, err error) {
	// As in etcd, a transaction's size is that of its longest list, not the sum of the three.
	ops := max(len(r.GetCompare()), len(r.GetSuccess()), len(r.GetFailure()))
	if ops > remaining {
		return t, rpctypes.ErrGRPCTooManyOps
	}

	for _, c := range r.GetCompare() {
		if len(c.GetKey()) == 0 {
			return t, rpctypes.ErrGRPCEmptyKey
		}
		if q, ok := fromCompare(c); ok {
			t.Compares = append(t.Compares, q)
		}
	}

	if t.Success, err = fromOps(r.GetSuccess(), remaining-ops); err != nil {
		return t, err
	}

	t.Failure, err = fromOps(r.GetFailure(), remaining-ops)
	return t, err
}

func fromOps(ops []*pb.RequestOp, remaining int) (all []command.Op, err error) {
	for _, op := range ops {
		var to command.Op
		switch x := op.GetRequest().(type) {
		case *pb.RequestOp_RequestRange:
			to.Range, err = fromRange(x.RequestRange)
		case *pb.RequestOp_RequestPut:
			to.Put, err = fromPut(x.RequestPut)
		case *pb.RequestOp_RequestDeleteRange:
			to.Delete, err = fromDelete(x.RequestDeleteRange)
		case *pb.RequestOp_RequestTxn:
			to.Txn = new(command.Txn)
			*to.Txn, err = fromTxn(x.RequestTxn, remaining)
		default:
			err = rpctypes.ErrGRPCKeyNotFound // etcd returns this error for an empty operation
		}

		if err != nil {
			return nil, err
		}

		all = append(all, to)
	}
	return all, nil
}

// fromCompare converts a compare. ok is false if the compare always succeeds and can be dropped.
//
// The store knows only valid enum values, so a compare with an invalid value is replaced by a valid compare that has
// the same outcome as in etcd:
//
//	result operator   target    outcome in etcd              replacement
//	unknown           VALUE     succeeds if the key exists   version != 0
//	unknown           other     succeeds                     dropped
//	EQUAL             unknown   succeeds                     dropped
//	other             unknown   fails                        version == -1
func fromCompare(c *pb.Compare) (q command.Compare, ok bool) {
	// The result operator is unknown: the first two rows of the table.
	if _, known := pb.Compare_CompareResult_name[int32(c.GetResult())]; !known {
		exists := command.Compare{
			Key:    c.GetKey(),
			End:    c.GetRangeEnd(),
			Target: command.CompareVersion,
			Result: command.CompareNotEqual,
		}
		return exists, c.GetTarget() == pb.Compare_VALUE
	}

	// The store uses etcd's numbers for targets and results.
	q = command.Compare{
		Key:    c.GetKey(),
		End:    c.GetRangeEnd(),
		Target: command.CompareTarget(c.GetTarget()),
		Result: command.CompareResult(c.GetResult()),
	}

	switch c.GetTarget() {
	case pb.Compare_VERSION:
		q.Number = c.GetVersion()
	case pb.Compare_CREATE:
		q.Number = c.GetCreateRevision()
	case pb.Compare_MOD:
		q.Number = c.GetModRevision()
	case pb.Compare_VALUE:
		q.Value = c.GetValue()
	case pb.Compare_LEASE:
		q.Number = c.GetLease()
	default: // the target is unknown: the last two rows. Result's zero value is CompareEqual
		return command.Compare{
			Key:    q.Key,
			End:    q.End,
			Target: command.CompareVersion,
			Number: -1,
		}, q.Result != command.CompareEqual
	}

	return q, true
}
