// Package clients compares etcd and Raftsman from the perspective of real clients. It runs a script of etcdctl
// commands, whose outputs must be equal, and sessions of the official Go client and of a client for Node, with restarts
// of members and changes of the leader. The package has only tests. `make suite RUN=clients` runs those that need only
// Go. `make suite RUN=clients-extra` runs the session for Node, whose client comes from npm as locked in testdata/node,
// and Patroni and RabbitMQ, which it installs as root on Debian. `make suite RUN=help` lists the options.
//
// That suite also takes the clients for Node and Python through a rolling restart and a catch-up (ONLY=Restarts).
// It tests server-side encryption with MinIO, which it installs with micromamba (ONLY=ServerSideEncryption).
//
// Requests of programs that use HTTP instead of gRPC are in testdata/gateway.txt, which describes its own format.
//
// APISIX, whose calls are replayed, Patroni and RabbitMQ have the users and permissions of docs/guides/recipes.md.
//
// The tests of backups run the commands of the guides against a real S3 server (versitygw). Others run the commands and
// programs of docs/get-started.
//
// # The script
//
// Each line in testdata/etcdctl.txt is a command that must succeed on both systems, or fail on both if the line begins
// with "!". Lines after a command add to it:
//
//	< text          send text to standard input, which is empty otherwise
//	? text          wait until the output contains text, after the text of the previous "?";
//	                finally interrupt the command
//	+ command       run another command at the same time, which must succeed
//	= NAME regexp   set $NAME to the first group of regexp in the output
//	~ sorted        ignore the order of the output's lines
//	~ differs NAME  the outputs differ, as the section NAME of docs/reference/differences.md describes
//	| text          a line of Raftsman's output if the outputs differ
//
// Commands go to the leader unless they have --endpoints. $ALL, $EP0, $EP1 and $EP2 are the client addresses, and $ID0,
// $ID1 and $ID2 the IDs of the members, sorted by ID. Member 0 is the leader when the script begins. Values that always
// differ are replaced before the comparison: see normalise_test.go.
package clients
