// Package page serves the live page: one cluster's members, logs, elections and load, in a browser.
//
//	server, err := page.Listen(page.Config{Source: describeCluster})
//	...
//	fmt.Println(server.URL())
//	_ = page.OpenBrowser(server.URL())
//	return server.Serve(ctx)
//
// The package builds for Linux, macOS and Windows, and knows members only through package admin.
package page
