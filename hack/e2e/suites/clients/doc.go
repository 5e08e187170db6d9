// Package clients compares etcd and Raftsman from the perspective of real clients. It runs a series of etcdctl
// commands, whose outputs must be equal, and sessions of the official Go client and of a client for Node, with restarts
// of members and changes of the leader. The package has only tests. `make test-clients` runs those that need only
// Go. `make test-clients-extra` runs the session for Node, whose client comes from npm as locked in testdata/node,
// and Patroni and RabbitMQ, which it installs as root on Debian. `make help` lists the options.
//
// That suite also takes the clients for Node and Python through a rolling restart and a catch-up (RUN=Restarts).
// It runs their documented watches against a member that is cut off (RUN=WatchFailover).
// It tests server-side encryption with MinIO, which it installs with micromamba (RUN=ServerSideEncryption).
//
// Requests of programs that use HTTP instead of gRPC are in testdata/gateway.txt, which describes its own format.
//
// APISIX, whose calls are replayed, Patroni and RabbitMQ have the users and permissions of docs/guides/recipes.md.
//
// The tests of backups run the commands of the guides against a real S3 server (versitygw). Others run the commands and
// programs of docs/get-started, and every code block in the pages of client examples (RUN=Examples).
package clients
