package main

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// compression is how a volley of gRPC compresses its requests.
type compression string

const (
	gzipped compression = "in gzip"
	// A bomb replaces the request, and expands to far more than a member accepts.
	bomb compression = "as gzip bombs"
	// A disguised bomb claims a size that a member accepts.
	disguisedBomb compression = "as gzip bombs with a false size"
)

var bombBytes = sync.OnceValue(func() []byte { return gzipOf(make([]byte, 64<<20)) })

func gzipOf(content []byte) []byte {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.BestSpeed) // the level is valid
	_, _ = w.Write(content)                         // a buffer never fails
	_ = w.Close()
	return b.Bytes()
}

// apply returns a message as it is sent, and the flag for compression that precedes it.
func (c compression) apply(message []byte) (sent []byte, flag byte) {
	switch c {
	case gzipped:
		return gzipOf(message), 1
	case bomb:
		return bombBytes(), 1
	case disguisedBomb:
		sent = bytes.Clone(bombBytes())
		binary.LittleEndian.PutUint32(sent[len(sent)-4:], hugeBytes)
		return sent, 1
	}
	return message, 0
}

// compressedRequests sends many small requests that expand to the largest size or beyond it, with and without a user.
func (d draw) compressedRequests() attack {
	zeros := make([]byte, hugeBytes)
	puts := d.same(writer, pb.KV_Put_FullMethodName, &pb.PutRequest{Key: []byte(d.freshFolder()), Value: zeros})
	puts.compression = gzipped

	login := &pb.AuthenticateRequest{Name: string(zeros)}
	logins := d.same(unknownUser, pb.Auth_Authenticate_FullMethodName, login)
	logins.compression = pick(d, gzipped, bomb, disguisedBomb)

	watchers := d.same(reader, pb.Watch_Watch_FullMethodName, createWatch(&pb.WatchCreateRequest{Key: zeros}))
	watchers.compression = gzipped
	watchers.messages = 10

	return inOrder(during(attackFor, puts.times(400, 400), logins.times(3000, 500), watchers.times(100, 100)))
}
