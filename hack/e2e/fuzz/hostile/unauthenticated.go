package main

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/hack/e2e/lib/members"
)

// The attacks of this file send what a member decodes before it knows the caller. The input is well-formed, because a
// decoder rejects random bytes before it has allocated anything.

// deepest is just below the nesting at which the decoders of JSON and protobuf give up.
const deepest = 9990

// forgedTokens sends JWTs whose header or claims take many times their size once they are decoded.
func (d draw) forgedTokens() attack {
	const (
		header = `{"alg":"HS256","typ":"JWT"%s}`
		claims = `{"username":"good","revision":1%s}`
	)
	part := func(format, field string) string {
		return base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, format, field)) + "."
	}

	nested := func(n int) string { return `,"aud":` + strings.Repeat("[", n) + strings.Repeat("]", n) }
	objects := func(n int) string { return `,"aud":[` + strings.Repeat(`{"":0},`, n) + "0]" }

	member := d.IntN(members.Size)
	send := func(inHeader, inClaims string) *volley {
		v := d.same(unknownUser, pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: []byte("k")})
		v.token = part(header, inHeader) + part(claims, inClaims) + "AAAA"
		v.member = member
		v.connections = 100
		return v.times(100_000, 400)
	}

	// The last stage has short tokens: a bound on the length alone must not be enough.
	return inOrder(
		during(2*attackFor, send(nested(deepest), objects(3500))),
		during(attackFor, send(objects(6500), "")),
		during(attackFor, send(nested(2000), pick(d, nested(900), objects(250)))))
}

// nestedRequests grows the stacks of many goroutines that outlive a request: gRPC's workers, the readers of streams,
// and the goroutines of HTTP/1.1 connections.
func (d draw) nestedRequests() attack {
	txn := &pb.TxnRequest{}
	for range pick(d, deepest, deepest/5, 500) / 2 { // a level has two messages
		txn = &pb.TxnRequest{Success: []*pb.RequestOp{txnOp(txn)}}
	}

	const unknownField = 15
	watch := &pb.WatchRequest{}
	watch.ProtoReflect().SetUnknown(slices.Concat(
		bytes.Repeat(protowire.AppendTag(nil, unknownField, protowire.StartGroupType), deepest),
		bytes.Repeat(protowire.AppendTag(nil, unknownField, protowire.EndGroupType), deepest)))

	member := d.IntN(members.Size)
	send := func(path string, request proto.Message) *volley {
		v := d.same(unknownUser, path, request)
		v.member = member
		v.connections = 200
		return v.times(100_000, 400)
	}

	const levels = deepest / 3 // each has two objects and a list
	inJSON := func(what, body string) raw {
		const post = "POST /v3/kv/txn HTTP/1.1\r\n" + commonHeaders + "Content-Length: %d\r\n\r\n%s"
		return repeatedHTTP(member, what, fmt.Sprintf(post, len(body), body))
	}
	txns := strings.Repeat(`{"success":[{"request_txn":`, levels) + "{}" + strings.Repeat("}]}", levels)
	objects := strings.Repeat(`{"":`, deepest) + "0" + strings.Repeat("}", deepest)

	return inOrder(
		during(attackFor, send(pb.KV_Txn_FullMethodName, txn)),
		during(attackFor, send(pb.Watch_Watch_FullMethodName, watch)),
		during(attackFor, inJSON("nested transactions", txns), inJSON("nested objects", objects)))
}

// listsInHeaders sends headers that a handler splits into thousands of elements.
func (d draw) listsInHeaders() attack {
	const (
		listBytes = 15_000
		metrics   = "GET /metrics HTTP/1.1\r\n"
		upgrade   = "GET /v3/watch HTTP/1.1\r\nConnection: upgrade\r\nUpgrade: websocket\r\n"
	)
	member := d.IntN(members.Size)
	list := func(request, name, element string) raw {
		field := name + ": " + strings.Repeat(element, listBytes/len(element))
		return repeatedHTTP(member, "a long list in "+name, request+commonHeaders+field+"\r\n\r\n")
	}

	return inOrder(
		during(attackFor, list(metrics, "Accept", "/;a=,"), list(metrics, "Accept-Encoding", "a,")),
		during(attackFor, list(upgrade, "Sec-WebSocket-Protocol", ","), list(upgrade, "Cookie", "token=;")))
}

// repeatedHTTP sends a request of HTTP/1.1 several times on each of many connections to the client port.
func repeatedHTTP(member int, what, request string) raw {
	return raw{
		what:        what,
		member:      member,
		port:        "client",
		connections: 200,
		alpn:        "http/1.1",
		payload:     bytes.Repeat([]byte(request), 5),
	}
}
