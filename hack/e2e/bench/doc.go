// Bench compares the performance of Raftsman and etcd on one machine.
//
// Both run as three members on loopback. Each member is a separate process with a fresh data directory on the same file
// system. Durability is on: every acknowledged write is synced on a majority. This process generates the load with
// etcd's Go client, in the same way for both. Runs alternate (A B, B A, A B ...), so that disturbances of the machine
// affect both. Each figure is the median of the runs, and each ratio is the median of the ratios of the pairs.
//
// # How to run
//
//	make bench                          builds everything; five pairs of all rows, about two hours
//	make bench SUITE=small              three pairs of the rows for a small cluster, about 55 minutes
//	make bench SMOKE=1                  one short pair with few keys, about 90 s: checks that it works
//	make bench FLAGS="--rows 'put|txn' --pairs 3 --keys 100000"
//	make bench FLAGS='--parts mutex,list --pairs 1 --measure 2s'
//	make bench FLAGS='--json figures.json'
//	make bench FLAGS=--tls              mutual TLS on the peer and client ports of both systems
//	make bench FLAGS='--tls --plain'    adds a table of Raftsman with TLS against Raftsman in plain text
//
// or by hand, in this directory, after `make build`:
//
//	go run . --etcd $(go run -C ../../devcluster . tool etcd)
//
// --list prints the names of the parts and their rows. --parts selects parts, --rows rows by a regular expression, and
// --only a single row by its name.
//
// --etcd and --raftsman may be commands with arguments ("kube etcd"). --system raftsman runs only Raftsman. --profiles
// DIR writes CPU profiles of the members. --before FILE also compares with another build of Raftsman; --etcd= leaves
// etcd out. --data-dir selects the disk; a file system in memory is rejected. Ctrl-C stops the members and removes
// their data and their control group. If a run fails, the results up to then are still reported.
//
// Without --tls all connections use plain text. With TLS, both systems get ECDSA P-256 certificates and use
// TLS 1.3. Users and roles stay disabled.
//
// # What is measured
//
// A run consists of parts, each on a new cluster. Each row begins with a warm-up. Every client waits for a response
// before it sends its next request.
//
// The part small first loads a set of keys, 64 in a transaction, and waits until the members are idle (at most
// --settle). Its rows are:
//
//	load, N keys                    keys/s, latency of a transaction, and memory with that many keys; also the memory
//	                                with 10,000 and 100,000 keys on the way
//	put, 1, 64, 256, 1000 clients   random keys of the loaded set, 256 bytes
//	get, hot key                    linearizable reads of one key by 256 clients
//	get, random keys                linearizable reads of random loaded keys
//	get serializable, random keys   the same as serializable reads
//	txn, compare and swap           a put if the key still has the known revision, as kube-apiserver writes
//	mixed, 4 gets to 1 put          random keys
//	watch, put to event             64 keys with one watcher each; from the start of the put until its event
//	watch, fan-out to 1000          four clients put below a prefix with 1000 watchers on 100 streams, and wait
//	                                until all have the event; rate and latency refer to events
//	lease keep-alive                256 clients, each with its own lease and stream
//	put 1 KiB, 1, 64, 1000 clients  a separate set of keys
//
// The other parts write their data in the same way. Three of them measure what history costs a read of the present,
// with 8 clients. Four have random values, which compress as little as encrypted ones.
//
//	mutex  Lock and Unlock of one concurrency.Mutex: fresh, and among the deleted keys of 50,000 earlier sessions
//	queue  the first of 100 keys: fresh, after 50,000 keys were consumed, and 15 s after a physical compaction
//	list   1,000 keys with values of 100 bytes: fresh, and after 100 updates of each
//	10kb   15,000 keys: updates and random gets by 64 clients, lists of 30 adjacent keys by 8, of all keys by one
//	500kb  puts to 100 keys by 8 clients
//	busy   a list of 20 values of 10 KB, while 100 clients list 5 MB of large or small values; with the peak memory
//	past   the first page of 100,000 keys, at a revision from before their deletion
//	txn    a transaction with one put and 19 ranges of limit 1 over 30,000 keys
//	late   128 clients update 20,000 keys of 10 KB for 22 s, and a watch with prev_kv begins 2 s behind them. It has
//	       caught up when an event arrives within 100 ms of the response to its write
//	late1g the same with a GOMEMLIMIT of 1 GiB for each member of Raftsman, which enlarges its caches
//
// The last six parts are a small cluster (SUITE=small). The first four measure its CPU time and memory.
//
//	idle    no keys and no requests, for 20 s
//	steady  2,000 keys of 4 KB and 80 puts a second, for two minutes
//	burst   the minute after 100,000 puts to 10,000 keys, and the minute after 200,000 more and a compaction
//	gets    the two minutes after two bursts of 100,000 puts and 100,000 gets, with 12,000 keys
//	fanout  one writer, and 1,000 watchers of its prefix on 100 connections
//	start   the time from exec to the first put, for a single new member: `raftsman local` beside etcd on loopback,
//	        and both under the name etcd with a peer URL on a network interface, with and without the startup delay
//
// --clients sets the number that is 256 above. The clients share --conns clientv3 clients. They call the methods of
// clientv3 or, for watches and keep-alive, the generated gRPC stubs on the same connections. The balancer of each
// clientv3 client distributes its requests over all three members, so that two thirds of them go to a follower. The
// load generator runs on the same cores as the members.
//
//	rate             successful operations per second
//	server CPU each  user and system time of the three members per operation
//	log fsyncs       fsyncs of the three members' logs per second, as they count them; without the fsyncs of the store
//	entries a sync   log entries per fsync for Raftsman; for etcd, committed proposals per fsync of the log
//	written to disk  bytes per operation that the whole disk counts, so nothing else should write to it
//	anonymous        memory (RssAnon) of the three members with that many keys; peak: the largest sum;
//	                 at rest: after the members are idle
//	with the program anonymous memory and the mapped pages of files, which the three members share
//	resident         sum of the members' peaks (VmHWM)
//	cgroup peak      peak memory of a control group that contains only the members, and for Raftsman the program that
//	                 starts them. It includes the page cache of the files that they write. Needs the right to create a
//	                 control group with memory accounting (root, or a delegated group); not measured otherwise.
//
// # The table
//
// Figures are the medians of the pairs, with the minimum and maximum next to them. A ratio is Raftsman's figure divided
// by the figure of etcd in the same pair. The last column shows the bar for the ratio, and whether it is met. The bars
// are: at least etcd's rate and at most its p99 in every row; at most 60 % of its CPU per put (80 % with one client);
// at most its memory with 10,000, 100,000 and a million keys. With fewer than a million keys there is no bar for peak
// memory. A row with history must also reach half of Raftsman's own fresh rate. The rows for a small
// cluster and for large values have further bars. A missed bar is not an error.
//
// # Every operation
//
//	make bench SUITE=broad               about five minutes
//	make bench SUITE=broad FLAGS=--list  prints the names of the rows
//	make bench SUITE=broad FLAGS="--rows '^lease' --turn 1s --pairs 5 --data-dir /dev/shm"
//	make bench SUITE=broad FLAGS="--rows '^put$' --turn 2s --before FILE --profiles DIR"
//
// This suite finds the operations in which Raftsman is slowest; docs/concepts/performance.md describes its method. The
// tables of rows are in broad_rows.go and broad_commands.go. A name ends with the variant in parentheses, unless the
// row uses gRPC in plain text without authentication. "user" means that the client's certificate identifies it. Unless
// a row specifies otherwise, 64 clients send short requests, or 4 clients send long ones, and values have 256 bytes.
//
// The rows call every RPC except Downgrade, which Raftsman does not support, and MemberPromote, which SUITE=lifecycle
// measures. A command is compared with the command of etcdctl or etcdutl that does the same job, and its CPU time
// is only that of the members. A restore lasts until the restored member has served a read. A row that fails is
// reported, and the other rows still run.
//
// # Network volumes
//
//	make bench VOLUME=small              500 operations and 60 MiB a second at 2 ms; three pairs; needs root
//	make bench VOLUME=standard           3,000 operations and 125 MiB a second at 1 ms
//	make bench VOLUME=small FLAGS='--parts one,many --round-trip 0 --file-system xfs'
//	make bench VOLUME=standard FLAGS='--parts watch --system raftsman --pairs 1'
//	make bench SUITE=sizing              the first three examples of the sizing guide, on standard volumes
//
// Each member has a simulated volume (members.Volume) with ext4 or XFS, and a round trip of 1 ms to the others. The
// volumes share the cores with the members, and keep up to 4 GiB each in memory. They have no limits while the data of
// a row is written. A member of Raftsman has 2 GiB including its page cache, unless the part says otherwise; etcd locks
// all its data in memory. No value compresses. The programs ip, losetup and mkfs must be installed.
//
//	one       small: one client puts 10 KB; with the operations of the volume for each sync of the log
//	many      small: 64 clients put 256 bytes
//	bulk      both: 64 clients create 15,000 keys of 10 KB in random order, and send 20,000 updates; the bytes
//	          written include those until the volumes are idle again
//	watch     standard: 256 MiB, 60,000 keys of 10 KB and a watch with prev_kv; 15 s with 1,000 updates a second, and
//	          15 s at the highest rate. Another client of the same follower puts and watches one small key
//	cold      both: a follower starts with an empty page cache and is listed in pages; 150 MB or 400 MB
//	lists     standard: one member with 512 MiB and an empty page cache. A client lists one key every 5 ms, while 2 or
//	          8 lists of the same user read 15 MB each. The figures are the medians of five rounds
//	exampleN  the data, connections, memory and disk of an example, with watched updates for 20 s: alone, with a list,
//	          and with a compaction. The third has one member, and needs 16 GiB in TMPDIR
//
// At a fixed rate, a write is sent whether or not the earlier writes have ended, and delays count from its scheduled
// time. An event is delivered if it arrives within 250 ms of the last response. A missing event counts as if it arrived
// then, so the delays are lower bounds unless all events are delivered. The figures named "volume" are for one volume:
// of the watched or restarted member, or else the average.
//
// # The work of a kube-apiserver
//
//	make bench SUITE=kube                three pairs with ten minutes at the highest rate; about 90 minutes
//	make bench SUITE=kube SIZE=short     one pair with one minute at the highest rate; about 9 minutes
//	make bench SUITE=kube SIZE=smoke     1,000 Pods and a few seconds for each part: checks that it works
//	make bench SUITE=kube ENCRYPTED=yes  values that do not compress; the bars stay the same
//	make bench SUITE=kube SIZE=short FLAGS='--before FILE --etcd='
//	make bench SUITE=kube SIZE=short FLAGS='--system raftsman --parts highest --profiles DIR'
//
// docs/concepts/performance.md describes the workload, the parts and the figures; `bench kube --help` lists the flags.
// --parts selects parts, of which all but "small" share one cluster that is loaded once. If a part fails, the others
// still run. Without etcd, the fixed rate is half of Raftsman's highest rate, unless --rate sets it. The plots are
// written to bin/plots, or to --plots. The command does not start with too little free space (15 GB for 60,000 Pods),
// and ends a run when less than 2 GB are left. The bytes written are counted for the whole disk, so nothing else should
// write to it.
//
// # Growth
//
//	make bench SUITE=growth              needs root and 27 GB of disk; about 20 minutes
//	make bench SUITE=growth FLAGS='--gigabytes 2 --keys 1000000'
//
// This fills one member of Raftsman that is limited to 2 GiB, including its page cache, with 1, 5 and 20 GB of Pods,
// and then another with 0.5, 2.5 and 10 million keys of 256 bytes. At each size it measures reads of a random key,
// pages of 500 keys from a random key on, updates of a random key with compactions of their history, the time from the
// start of the killed member to its first read, and its first page then. The bar for each cost is twice that at the
// smallest size.
//
// # The life cycle of a large store
//
//	make bench SUITE=lifecycle           three pairs with 4 GB; needs root and 42 GB of disk
//	make bench SUITE=lifecycle FLAGS='--gigabytes 10 --system raftsman --pairs 1'
//	make bench SUITE=lifecycle FLAGS='--gigabytes 0.3 --pairs 1 --parts snapshot,backup,restore'
//	make bench SUITE=lifecycle FLAGS='--small-keys 5000000 --memory 0 --parts hash,snapshot,backup,restore'
//	make bench SUITE=lifecycle FLAGS='--system raftsman --pairs 1 --pods --gigabytes 15 --history 15 --memory 2048
//	    --parts writes,restart,list,member,compaction'           on one line; needs 57 GB of disk
//
// Each system has three members with mutual TLS, and is loaded once, in random order, with values of 10 KB that do not
// compress. Both clusters keep running, and only the measurements alternate. During each operation except a restore, a
// client puts 100 values of 1 KiB a second through the leader. The table has the p99 latency of these writes, which
// counts from their scheduled time and includes retries. --pods uses Pods as values, --history adds updates of random
// keys to the load, and --rate changes the number of writes. --small-keys loads a number of 256-byte values
// instead. The parts are:
//
//	writes      the writes alone, for comparison
//	hash        HashKV on a follower
//	snapshot    `etcdctl snapshot save` from a follower
//	backup      `raftsman backup create` from a follower to a directory. etcd's backup is its snapshot
//	restore     restores what the parts snapshot and backup have saved to a single member, and starts it. The time
//	            ends with its first linearizable read. The commands are `raftsman snapshot import`, `raftsman restore`
//	            and `etcdutl snapshot restore`, and their input is not in the page cache
//	restart     from the start of a killed follower to its first linearizable read
//	list        all keys in pages of 500, from a follower that has just started with an empty page cache. etcd reads
//	            its whole database during the start, so the table also has the time of the start
//	member      from the start of an empty member that replaces a follower until it votes, and until it serves reads
//	compaction  after half of the keys are deleted: the time until a physical compaction returns, and until every
//	            member has released 80 % of their space. etcd's members are defragmented for that, one after another.
//	            The wait ends after a minute plus 30 s for each GB. This part runs only in the last pair, because it
//	            changes the store. With --history, it deletes no keys, and waits for the space of the history
//
// A member of Raftsman has 1 GiB of memory including its page cache, so it reads most values from the disk. etcd needs
// memory for all its data, and has no limit. Restores have no limit either. The other cluster may have displaced a
// member's files from the page cache, so a member without a limit gets them back before it is measured. With --memory 0
// this applies to both systems, and root is not needed.
//
// By default, snapshots and backups are written to the disk of the members, where they delay the members' fsyncs. To
// see only what the members' own work does to the write latency, set --save-dir to another disk, or to /dev/shm.
//
// # Standbys and migrations
//
//	make bench SUITE=standby             4 GB; needs root and 52 GB of disk
//	make bench SUITE=standby FLAGS='--gigabytes 0.04'
//
// docs/concepts/performance.md describes the method. The data is loaded once, and each part continues with the clusters
// that the previous part has left, so the run ends at the first failure. At most two clusters exist at a time:
//
//	part        production   other cluster
//	load        A
//	migration   A, then B    A is deleted afterwards
//	restore     B            C, which is deleted afterwards
//	standby     B            D loads B's backup
//	switchover  B, then D    B follows D afterwards
//	lag         D            B
//	promotion   D, then B    D is killed
package main
