package status

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"raftsman.dev/api/admin"
)

// Ask requests the status of all members at the same time, until ctx ends. baseURL returns the URL of a member's
// metrics port, or "" for one that is not to be asked. A Silence that the caller has set is kept unless the member
// answers, because it is the cause of the error.
func (c *Cluster) Ask(ctx context.Context, client admin.Client, baseURL func(Member) string) {
	var requests sync.WaitGroup
	for i := range c.Members {
		m := &c.Members[i]
		base := baseURL(*m)
		if base == "" {
			continue
		}

		requests.Go(func() {
			report, err := client.Status(ctx, base, admin.StatusOptions{Quorum: true})
			switch {
			case err == nil:
				m.Report, m.Silence = &report, ""
			case m.Silence == "":
				m.Silence = explain(err)
				m.refused = errors.Is(err, syscall.ECONNREFUSED)
			}
		})
	}
	requests.Wait()
}

// explain returns why a request has failed, in a few words.
func explain(err error) string {
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return "no answer in time; if the member or the network is slow, increase --request-timeout"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "connection refused: the member is not running, or is not listening at this address"
	case strings.Contains(err.Error(), "403 Forbidden"):
		return "it requires a client certificate"
	case strings.Contains(err.Error(), "404 Not Found"):
		return "404 Not Found: the server is not Raftsman, and may be etcd"
	}

	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err
	}
	return err.Error()
}

// Endpoints say where Discover looks for members.
type Endpoints struct {
	// URLs are client ports or metrics ports.
	URLs []string
	// Default says that the user has not named them, so there need not be a member for each.
	Default bool
}

// Discover asks the members of the cluster that some endpoints belong to. It also asks the other members of the
// membership, assuming that the ports of all members are at the same distance from each other. It returns an error if
// no member answers.
func Discover(ctx context.Context, client admin.Client, endpoints Endpoints) (*Cluster, error) {
	first, err := firstAnswer(ctx, client, endpoints.URLs)
	if err != nil {
		return nil, err
	}

	// At first there is one row for each URL, named after it.
	guessed := guessURLs(first)
	urls := slices.Clone(endpoints.URLs)
	for _, base := range guessed {
		urls = append(urls, base)
	}
	slices.Sort(urls)

	asked := &Cluster{}
	for _, base := range slices.Compact(urls) {
		asked.Members = append(asked.Members, Member{Name: base})
	}
	asked.Ask(ctx, client, func(m Member) string { return m.Name })

	if endpoints.Default {
		expected := slices.Collect(maps.Values(guessed))
		isUnused := func(m Member) bool { return m.Report == nil && !slices.Contains(expected, m.Name) }
		asked.Members = slices.DeleteFunc(asked.Members, isUnused)
	}

	c := &Cluster{ClusterID: first.report.ClusterID}
	for _, e := range first.members() {
		c.Members = append(c.Members, asked.rowOf(e, guessed[e.ID]))
	}
	if len(c.Members) == 0 {
		c.Members = asked.namedRows()
	} else {
		c.checkEndpoints(asked, endpoints.URLs)
	}

	// The other commands use only the first default endpoint, so they would not reach this cluster.
	isFirstURL := func(m Member) bool { return m.Name == endpoints.URLs[0] }
	if len(c.Silent()) == 0 && !slices.ContainsFunc(asked.Members, isFirstURL) {
		c.Add(topicEndpoints, Note, "", "this cluster was found at %s, not at the default endpoint", first.base)
	}

	// A running member also refuses connections, at a port that it has not opened or published. So with a quorum, only
	// the leader's report says who has failed.
	if c.observation().Verdict().Quorum != admin.QuorumPresent {
		c.markStopped(asked, endpoints.URLs, guessed)
	}

	slices.SortFunc(c.Members, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	return c, nil
}

// topicEndpoints is the topic of the checks that Discover adds.
const topicEndpoints = "endpoints"

// checkEndpoints warns of the endpoints that lead to no member of this cluster, and so have no row. For example, a
// machine that has lost its data and its settings forms a cluster of its own, which looks healthy by itself.
func (c *Cluster) checkEndpoints(asked *Cluster, endpoints []string) {
	for _, m := range asked.Members {
		if !slices.Contains(endpoints, m.Name) {
			continue
		}

		r := m.Report
		switch {
		case r != nil && r.State == admin.StateJoined && r.ClusterID != c.ClusterID:
			c.Add(topicEndpoints, Warning, "", "%s belongs to another cluster, %s, with other data: "+
				"correct --endpoints, or stop the wrong member", m.Name, r.ClusterID)
		case len(c.Silent()) > 0: // it may be the endpoint of a silent member, which gets its own warning
		case r == nil:
			c.Add(topicEndpoints, Warning, "", "%s: %s", m.Name, m.Silence)
		case !slices.ContainsFunc(c.Members, func(row Member) bool { return row.ID == r.MemberID }):
			c.Add(topicEndpoints, Warning, "", "%s is not a member of this cluster: see its log for the reason", m.Name)
		}
	}
}

// markStopped marks the members whose endpoints refuse connections. A URL that is only guessed proves nothing, because
// the member may listen elsewhere.
func (c *Cluster) markStopped(asked *Cluster, endpoints []string, guessed map[string]string) {
	var refused []string
	unanswered := 0
	for _, m := range asked.Members {
		if m.Report == nil && slices.Contains(endpoints, m.Name) {
			unanswered++
			if m.refused {
				refused = append(refused, m.Name)
			}
		}
	}

	// If every silent member has an endpoint that refuses, it does not matter which member has which.
	allRefuse := len(refused) == unanswered && len(refused) == len(c.Silent())
	for i, m := range c.Members {
		if m.Report == nil && (allRefuse || slices.Contains(refused, guessed[m.ID])) {
			c.Members[i].Probe = admin.ProbeStopped
		}
	}
}

// rowOf returns the row of a member from rows by URL. base is where it was expected.
func (c *Cluster) rowOf(e admin.Member, base string) Member {
	m := Member{Name: e.Name, ID: e.ID, Silence: "its address is not known: add it to --endpoints"}
	if e.Name == "" { // a member that was added before its start has only its peer address
		m.Name = e.PeerAddress
	}

	for _, asked := range c.Members {
		switch {
		case asked.Report != nil && asked.Report.MemberID == e.ID:
			m.Report, m.Silence = asked.Report, ""
			return m
		case asked.Name == base && asked.converts():
			m.Silence = fmt.Sprintf("%s: %s", base, asked.Report.Conversion)
		case asked.Name == base && asked.Report != nil && asked.Report.State == admin.StateUnjoined:
			m.Silence = fmt.Sprintf("%s: an empty member answers at this address: its log explains how to add it", base)
		case asked.Name == base && asked.Report != nil:
			m.Silence = fmt.Sprintf("%s: another member answers there", base)
		case asked.Name == base:
			m.Silence = fmt.Sprintf("%s: %s", base, asked.Silence)
		}
	}
	return m
}

// namedRows returns the rows by URL, each with the name of its member if that has answered. They take the place of the
// membership while a cluster forms.
func (c *Cluster) namedRows() []Member {
	rows := slices.Clone(c.Members)
	for i, m := range rows {
		if m.Report != nil {
			rows[i].Name = m.Report.Name
		}
	}
	return rows
}

// answer is the result of a request to one URL.
type answer struct {
	base   string
	report admin.Status
	err    error
}

// members returns the membership, which may be empty.
func (a answer) members() []admin.Member {
	if a.report.Membership == nil {
		return nil
	}
	return a.report.Membership.Members
}

// firstAnswer returns the first answer of a member that belongs to a cluster; otherwise the answer of any member.
func firstAnswer(ctx context.Context, client admin.Client, endpoints []string) (answer, error) {
	timeout := Timeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = time.Until(deadline)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout/2) // the other half is for the requests to all members
	defer cancel()

	answers := make(chan answer, len(endpoints))
	for _, base := range endpoints {
		go func() {
			report, err := client.Status(ctx, base, admin.StatusOptions{})
			answers <- answer{base, report, err}
		}()
	}

	var outsider *answer
	var reasons []string
	for range endpoints {
		a := <-answers
		switch {
		case a.err != nil:
			reasons = append(reasons, fmt.Sprintf("\n  %s: %s", a.base, explain(a.err)))
		case a.report.State == admin.StateJoined:
			return a, nil
		default:
			outsider = &a
		}
	}

	if outsider != nil {
		return *outsider, nil
	}
	slices.Sort(reasons)
	return answer{}, fmt.Errorf("no member answers: check --endpoints, and with TLS set --cacert, "+
		"--cert and --key to a client's files. Under the operator, or with passwords, "+
		"specify the metrics ports (--listen-metrics-urls)%s",
		strings.Join(reasons, ""))
}

// guessURLs returns the likely URLs of the same port of the other members, by member ID.
func guessURLs(a answer) map[string]string {
	members := a.members()
	self := slices.IndexFunc(members, func(e admin.Member) bool { return e.ID == a.report.MemberID })
	base, err := url.Parse(a.base)
	if self < 0 || err != nil {
		return nil
	}

	_, askedPort := splitAddress(base.Host)
	_, peerPort := splitAddress(members[self].PeerAddress)
	if askedPort == 0 || peerPort == 0 {
		return nil
	}

	guessed := map[string]string{}
	for _, e := range members {
		host, port := splitAddress(e.PeerAddress)
		guessed[e.ID] = base.Scheme + "://" + net.JoinHostPort(host, strconv.Itoa(port+askedPort-peerPort))
	}
	guessed[a.report.MemberID] = a.base
	return guessed
}

// splitAddress returns the host and the port of an address; port 0 if it has none.
func splitAddress(address string) (host string, port int) {
	host, digits, _ := net.SplitHostPort(address)
	port, _ = strconv.Atoi(digits)
	return host, port
}
