package page

import (
	"context"
	"crypto/subtle"
	"embed"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"path"
	"strings"
)

//go:embed assets
var assets embed.FS

// contentTypes maps file extensions to content types. Package mime is not used, because on Windows it reads the types
// from the registry, where the entry for scripts may be wrong.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
}

// securityHeaders are set on every response.
var securityHeaders = map[string]string{
	"Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; " +
		"connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
		"require-trusted-types-for 'script'",
	"Cross-Origin-Opener-Policy":   "same-origin",
	"Cross-Origin-Resource-Policy": "same-origin",
	"Referrer-Policy":              "no-referrer", // the URL contains the secret
	"X-Content-Type-Options":       "nosniff",
	"Cache-Control":                "no-store",
}

// maxCommandBytes is the maximum size of a command's request body.
const maxCommandBytes = 1 << 10

// handler returns the server's root handler. Commands run with ctx rather than the request's context, so that closing
// the page does not abort a membership change halfway.
func (s *Server) handler(ctx context.Context) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /", serveAsset)
	mux.HandleFunc("GET /view", s.serveView)
	if s.cfg.Controls != nil {
		mux.HandleFunc("POST /commands", func(w http.ResponseWriter, r *http.Request) { s.runCommand(ctx, w, r) })
	}

	sameOriginOnly := http.NewCrossOriginProtection().Handler(mux)
	return s.guard(http.StripPrefix("/"+s.secret, sameOriginOnly))
}

// guard sets the security headers, and rejects requests that lack the secret or whose Host is not a loopback name.
func (s *Server) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for name, value := range securityHeaders {
			w.Header().Set(name, value)
		}

		secret, _, hasSlash := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
		hasSecret := hasSlash && subtle.ConstantTimeCompare([]byte(secret), []byte(s.secret)) == 1

		if !hasSecret || !isLoopback(r.Host) {
			http.Error(w, "open the complete URL that the command printed", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// isLoopback reports whether a Host header refers to this machine. Any port is accepted, to allow tunnels such as ssh
// -L.
func isLoopback(header string) bool {
	host, _, err := net.SplitHostPort(header)
	if err != nil {
		host = header
	}
	return host == "127.0.0.1" || host == "localhost"
}

func serveAsset(w http.ResponseWriter, r *http.Request) {
	name := r.URL.Path
	if name == "/" {
		name = "/index.html"
	}

	content, err := assets.ReadFile("assets" + name)
	if err != nil {
		http.NotFound(w, r)
		return
	}

	w.Header().Set("Content-Type", contentTypes[path.Ext(name)])
	_, _ = w.Write(content) // an error means that the browser has disconnected
}

// serveView responds with the current view. The page polls instead of holding a stream open, because a browser has only
// six connections to a server, and the streams of six tabs would block all commands.
func (s *Server) serveView(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(s.monitor.nextView(r.Context())) // an error means that the browser has disconnected
}

// runCommand executes the command that a button has sent. The response body is a message for the user.
func (s *Server) runCommand(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	var command Command
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxCommandBytes)).Decode(&command); err != nil {
		http.Error(w, "invalid command: "+err.Error(), http.StatusBadRequest)
		return
	}

	// The leader traces an entry only within a few seconds after a poll, and a paused page has not polled.
	if command.Action == ActionWrite {
		s.monitor.nextView(r.Context())
	}

	result, err := s.cfg.Controls(ctx, command)
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}

	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = io.WriteString(w, result) // an error means that the browser has disconnected
}
