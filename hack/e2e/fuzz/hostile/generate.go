package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/hack/e2e/lib/members"
)

// attack is a sequence of stages.
type attack struct {
	name   string
	stages []stage
}

// stage is a set of actions that begin at the same moment. It ends when all have ended, or at its time limit.
type stage struct {
	limit   time.Duration
	actions []action
}

// action is what one attacker does in a stage.
type action interface {
	fmt.Stringer
	// prepare does what takes time in this process, before the stage begins.
	prepare()
	perform(context.Context, *run)
}

func during(limit time.Duration, actions ...action) stage { return stage{limit, actions} }

func inOrder(stages ...stage) attack { return attack{stages: stages} }

func (a attack) String() string {
	var stages []string
	for _, s := range a.stages {
		stages = append(stages, fmt.Sprint(s.actions))
	}
	return a.name + ": " + strings.Join(stages, " then ")
}

// launch runs an attack until it ends, or ctx does.
func (r *run) launch(ctx context.Context, a attack) {
	for _, s := range a.stages {
		for _, action := range s.actions {
			action.prepare()
		}

		limited, cancel := context.WithTimeout(ctx, s.limit)
		var all sync.WaitGroup
		for _, action := range s.actions {
			all.Go(func() { action.perform(limited, r) })
		}

		all.Wait()
		cancel()
	}
}

// card is a kind of attack.
type card struct {
	name string
	make func(draw) attack
}

// generator deals attacks from a deck, and shuffles it when it is used up.
type generator struct {
	seed    uint64
	shuffle *rand.Rand
	cards   []card
	dealt   int
}

// extraCards says how many further cards the deck has for the methods that attackers may call.
var extraCards = map[string]int{
	pb.KV_Range_FullMethodName:              4,
	pb.KV_RangeStream_FullMethodName:        1,
	pb.KV_Put_FullMethodName:                3,
	pb.KV_DeleteRange_FullMethodName:        2,
	pb.KV_Txn_FullMethodName:                9,
	pb.Watch_Watch_FullMethodName:           4,
	pb.Lease_LeaseGrant_FullMethodName:      1,
	pb.Lease_LeaseKeepAlive_FullMethodName:  1,
	pb.Lease_LeaseTimeToLive_FullMethodName: 1,
}

// newGenerator returns a generator of the attacks whose names match only, or of all for nil. It fails if none matches.
func newGenerator(seed uint64, only *regexp.Regexp) (*generator, error) {
	cards := scenarios()
	for _, m := range methods() {
		c := card{m.name(), func(d draw) attack { return d.randomAttack(m) }}
		cards = append(cards, slices.Repeat([]card{c}, 1+extraCards[m.path])...)
	}

	if only != nil {
		cards = slices.DeleteFunc(cards, func(c card) bool { return !only.MatchString(c.name) })
	}
	if len(cards) == 0 {
		return nil, fmt.Errorf("no attack matches %q: use the name of a scenario, or of a method such as KV/Txn", only)
	}

	return &generator{seed: seed, shuffle: rand.New(rand.NewPCG(seed, 0)), cards: cards}, nil
}

// next returns the next attack. The store's revision only shifts the revisions in its requests.
func (g *generator) next(revision int64) attack {
	place := g.dealt % len(g.cards)
	if place == 0 {
		g.shuffle.Shuffle(len(g.cards), func(i, j int) { g.cards[i], g.cards[j] = g.cards[j], g.cards[i] })
	}
	g.dealt++

	d := newDraw(g.seed, g.dealt)
	d.revision = revision
	a := g.cards[place].make(d)
	a.name = g.cards[place].name
	return a
}

// draw makes random choices for an attack, or for one request. It is not safe for concurrent use.
type draw struct {
	*rand.Rand
	revision int64
	caller   user
}

func newDraw(seed uint64, n int) draw { return draw{Rand: rand.New(rand.NewPCG(seed, uint64(n)))} }

func pick[T any](d draw, choices ...T) T { return choices[d.IntN(len(choices))] }

func (d draw) oneIn(n int) bool { return d.IntN(n) == 0 }

// volley returns a volley with one plain call to a random member. request gets a draw that depends only on its number.
func (d draw) volley(caller user, path string, request func(d draw, n int) proto.Message) *volley {
	seed := d.Uint64()
	return &volley{
		method:      methodAt(path),
		caller:      caller,
		member:      d.IntN(members.Size),
		protocol:    plainGRPC,
		manner:      patient,
		calls:       1,
		parallel:    1,
		connections: 1,
		messages:    1,
		request: func(n int) proto.Message {
			own := newDraw(seed, n)
			own.revision = d.revision
			own.caller = caller
			return request(own, n)
		},
	}
}

// randomAttack calls a method with random requests, in a random way.
func (d draw) randomAttack(m method) attack {
	limit := 500 * time.Millisecond
	caller := pick(d, attackers()...)
	if extraCards[m.path] > 0 {
		limit = pick(d, time.Second, time.Second, 3*time.Second)
		caller = pick(d, writer, writer, owner, owner, owner, reader, reader, unknownUser)
	}

	v := d.volley(caller, m.path, func(d draw, n int) proto.Message { return d.request(m, n) })
	v.distinct = d.oneIn(2)
	v.parallel = pick(d, 1, 8, 64, 400, 1500)
	v.calls = v.parallel * pick(d, 1, 4, 100)
	v.connections = min(v.parallel, pick(d, 1, 1, 4, 40))
	v.manner = pick(d, patient, patient, patient, patient, patient, deaf, frozen, impatient, unfinished)
	v.budget = pick(d, 2<<20, 8<<20, 32<<20)
	if m.streams {
		v.messages = pick(d, 1, 100, 20_000)
	}

	v.protocol = pick(d, plainGRPC, plainGRPC, plainGRPC, sharedGRPC, json1, json2)
	if len(m.routes) == 0 && v.protocol.isJSON() {
		v.protocol = sharedGRPC
	}
	if v.protocol.isJSON() {
		v.route = pick(d, m.routes...)
	}
	if v.protocol == json1 {
		v.connections = min(v.parallel, 200)
	}

	if d.oneIn(6) {
		v.damage = pick(d, truncated, scrambled, bloated, bloated, misframed)
	}
	if d.oneIn(12) {
		v.token = string(d.bytes(pick(d, 20, 15_000, 60_000, 1<<20)))
	}
	if !v.protocol.isJSON() && !m.streams && d.oneIn(6) { // compressing thousands of messages would take too long
		v.compression = pick(d, gzipped, gzipped, bomb, disguisedBomb)
	}

	// Requests that are never completed or answered do not reach the disk, and their danger is in their number.
	if v.manner == unfinished || caller == reader || caller == unknownUser {
		v.budget *= 16
	}
	return inOrder(during(limit, v))
}
