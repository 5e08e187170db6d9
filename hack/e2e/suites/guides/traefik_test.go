package guides

import "testing"

// Traefik sends all requests for one serversTransport over one HTTP/2 connection. The sample must serve gRPC, the pages
// and JSON in any order. With a single serversTransport, the member answers as the guide says.
func TestTraefik(t *testing.T) {
	t.Parallel()
	s := newSandbox(t)
	s.run(`apt-get install -qq curl
		make build
		bin/raftsman certs --dir certs --hosts 127.0.0.1
		bin/raftsman node --tls-dir certs/member > member.log 2>&1 &`)

	s.run(`cp config/samples/standalone/traefik.yaml 8001.yaml
		sed 's/serversTransport: .*/serversTransport: raftsman-grpc/' 8001.yaml > 8002.yaml
		for port in 8001 8002; do
			/downloads/traefik/bin/traefik --global.checkNewVersion=false --providers.file.filename=$port.yaml \
				--entryPoints.clients.address=127.0.0.1:$port > traefik-$port.log 2>&1 &
		done`)

	for port, want := range map[string]string{"8001": "200 200 OK\n", "8002": "415 415 OK\n"} {
		put := "bin/raftsman put greeting hello --endpoints 127.0.0.1:" + port
		curl := "curl --silent --output /dev/null --write-out '%{http_code} ' 127.0.0.1:" + port
		s.await(put, "OK\n")

		got := s.run(curl + "/version\n" + curl + `/v3/kv/range --data '{"key":"YQ=="}'` + "\n" + put)
		if got != want {
			t.Errorf("port %s: /version, JSON and a put after a put = %q, want %q", port, got, want)
		}
	}
}
