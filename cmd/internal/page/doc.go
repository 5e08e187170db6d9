// Package page serves the live page: one cluster's members, logs, elections and load, in a browser.
//
//	server, err := page.Listen(page.Config{Source: describeCluster})
//	...
//	fmt.Println(server.URL())
//	_ = page.OpenBrowser(server.URL())
//	return server.Serve(ctx)
//
// # How data flows
//
// While a browser shows the page, the monitor asks the Source and every member's metrics port once per second, and adds
// the answers to the observation. From that it computes a view, with every sentence already written, and sends it to
// the browsers as a server-sent event. The scripts in assets/ only draw the view. While no browser is connected, no
// member is asked.
//
// # Security
//
// The server listens on 127.0.0.1 only. Every path begins with a random secret, against other users of the machine. It
// rejects a foreign Host header (DNS rebinding) and commands from other origins. The Content-Security-Policy allows
// nothing but the embedded files. The browser cannot reach a member: no request is passed on.
//
// The package builds for Linux, macOS and Windows, and knows members only through package admin.
package page
