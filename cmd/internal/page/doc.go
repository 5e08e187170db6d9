// Package page serves the live page, a web UI that shows one cluster's members, logs, elections and load.
//
//	server, err := page.Listen(page.Config{Source: describeCluster})
//	...
//	fmt.Println(server.URL())
//	_ = page.OpenBrowser(server.URL())
//	return server.Serve(ctx)
//
// # How data flows
//
// While a browser has the page open, the monitor polls the Source and every member's metrics port once per second, and
// accumulates the responses in an observation. From the observation it computes a view, which contains all the text to
// display, and sends the view to the browsers as a server-sent event. The scripts in assets/ only render the view.
// Members are not polled while no browser is connected.
//
// # Security
//
// The server listens only on 127.0.0.1. Every path starts with a random secret, which keeps out other users of the
// machine. The server rejects foreign Host headers (DNS rebinding) and cross-origin commands. The
// Content-Security-Policy allows only the embedded files. The server never proxies requests, so the browser cannot
// reach a member.
//
// The package builds on Linux, macOS and Windows, and talks to members only through package admin.
package page
