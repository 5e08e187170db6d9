package transport

import (
	"bytes"
	"errors"
	"net"
)

// errEtcd is wrapped by readHello if the dialer is a member of an etcd cluster that expects a peer at this address.
var errEtcd = errors.New("the other side runs etcd")

// isEtcdRequest reports whether the first bytes of a connection begin one of the HTTP requests that carry etcd's Raft
// messages. A request for another path may come from a probe or a monitoring tool.
func isEtcdRequest(first []byte) bool {
	return bytes.HasPrefix(first, []byte("GET /raft/stream/")) || bytes.HasPrefix(first, []byte("POST /raft "))
}

// EtcdCaller returns the IP address of the first etcd member that has tried to exchange Raft messages with this
// address, or "" if there is none.
func (t *Transport) EtcdCaller() string {
	if ip := t.etcdCaller.Load(); ip != nil {
		return *ip
	}
	return ""
}

func (t *Transport) recordEtcdCaller(from net.Addr) {
	if ip, _, err := net.SplitHostPort(from.String()); err == nil {
		t.etcdCaller.CompareAndSwap(nil, &ip)
	}
}
