// Command coredns is CoreDNS with only the plugins that an isolated cluster needs. It does not forward queries, so
// names outside of the cluster's domain do not resolve.
package main

import (
	_ "github.com/coredns/coredns/core/dnsserver" // the server itself
	"github.com/coredns/coredns/coremain"
	_ "github.com/coredns/coredns/plugin/cache"
	_ "github.com/coredns/coredns/plugin/errors"
	_ "github.com/coredns/coredns/plugin/health"
	_ "github.com/coredns/coredns/plugin/kubernetes"
	_ "github.com/coredns/coredns/plugin/loop"
	_ "github.com/coredns/coredns/plugin/ready"
	_ "github.com/coredns/coredns/plugin/reload"
	_ "github.com/coredns/coredns/plugin/template" // returns NXDOMAIN for all other names
)

func main() {
	coremain.Run()
}
