package kube

import (
	"io"
	"net"
)

// Relay is Forward for clients that may give up on a request. Kubernetes ends a port forward when one of its
// connections is reset, so each connection gets a forward of its own. The caller closes the listener, whose address
// leads to the Pod. A connection that cannot be forwarded is closed.
func (c *Cluster) Relay(p Pod, port int) (net.Listener, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}

	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go c.relay(client, p, port)
		}
	}()

	return listener, nil
}

// relay copies between a client and a Pod's port until one of them closes its connection.
func (c *Cluster) relay(client net.Conn, p Pod, port int) {
	defer client.Close()

	address, stop, err := c.Forward(p, port)
	if err != nil {
		return
	}
	defer stop()

	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}

	go func() {
		_, _ = io.Copy(server, client)
		_ = server.Close()
	}()
	_, _ = io.Copy(client, server)
}
