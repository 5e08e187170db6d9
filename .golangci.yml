# Few linters, and no finding is tolerated. `make lint` runs them on all modules. hack/lint has the
# rules that no linter covers.
version: "2"

run:
  relative-path-mode: cfg
  allow-serial-runners: true
  build-tags: [integration, root]

formatters:
  enable:
    - gofmt

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
  uniq-by-line: false

linters:
  default: none
  enable:
    - errorlint
    - exhaustive
    - forbidigo
    - godox
    - govet
    - lll
    - nolintlint
    - revive
    - staticcheck
    - unused

  settings:
    # A switch on an enum type lists all its values, or has a default.
    exhaustive:
      default-signifies-exhaustive: true
      ignore-types:
        # The types of other modules, that is, all whose paths do not begin like raftsman.dev.
        - ^([^r]|r[^a])
        # These types have switches that list only the values that they act on. Do not add to them.
        - /admin\.(Cause|EventKind|Quorum|State)$
        - /auth\.Op$
        - /certs\.Port$
        - /command\.(CompareResult|SortTarget)$
        - /hostile\.(damage|manner)$
        - /integration\.(faultKind|faultTarget)$
        - /intercept\.callers$
        - /kv\.LossKind$
        - /model\.NodeProblem$
        - /output\.Format$
        - /page\.(level|ProcessState)$
        - /plan\.(impairment|jobOutcome)$
        - /quorum\.Outcome$
        - /raft\.(EntryKind|Mode|Refusal|Report|Role|Verdict)$
        - /scenarios\.kind$
        - /v1beta1\.(OperationType|Phase)$

    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.Sleep$
          msg: wait for a condition, or for a timer and a context
        - pattern: ^grpc\.(With)?Initial(Conn|Stream)?WindowSize$
          msg: use the Static options, because grpc-go plans to let these windows grow
        # The exclusions below limit the messages that begin with "core package" to those packages.
        - pattern: ^time\.(Now|Since|Until|After|AfterFunc|Tick|NewTimer|NewTicker)$
          msg: "core package: take the time as an argument"
        - pattern: ^(os|net)\.
          msg: "core package: take files and connections as arguments"
        - pattern: ^rand\.(Int|Uint|Float|Norm|Exp|Perm|Shuffle|Read|Seed|Text|Prime|N$)
          msg: "core package: take a seeded random source as an argument"

    godox:
      keywords: [TODO, FIXME, XXX]

    lll:
      line-length: 120
      tab-width: 4

    nolintlint:
      require-explanation: true
      require-specific: true

    revive:
      rules:
        - name: context-as-argument
          arguments:
            - allow-types-before: "*testing.T,*testing.B,testing.TB"
        - name: error-naming
        - name: package-comments
        - name: receiver-naming

    staticcheck:
      checks:
        - all
        - -QF* # suggestions for editors
        - -ST1000 # revive checks package comments
        - -ST1003 # names of etcd's API do not follow Go's rules for initialisms
        - -ST1016 # revive checks the names of receivers

  exclusions:
    generated: strict
    rules:
      # The core packages are deterministic, so that the simulator can run them: they get clocks, random sources,
      # files and sockets only as arguments.
      - linters: [forbidigo]
        text: core package
        path-except: ^node/(raft|disk/wal|replication/(replica|snapshot)|store/(command|engine/memory|mvcc|kv|lease|watch))/
      - linters: [forbidigo]
        text: core package
        path: _test\.go$
      # Tests and the simulator describe what they got, which may be a nil error. They never unwrap such a description.
      - linters: [errorlint]
        text: non-wrapping format verb
        path: _test\.go$|^node/sim/
      # A marker cannot be continued on the next line.
      - linters: [lll]
        source: ^\s*//(go:generate | ?\+kubebuilder:)
      # Commands in the log are compressed with S2, so the successor that its authors recommend would change the format.
      - linters: [staticcheck]
        text: "^SA1019: github.com/klauspost/compress/s2"
      # The comment of a sentinel error says what it means, in the form "ErrName: meaning".
      - linters: [staticcheck]
        text: ^ST1022
        source: "^// Err[A-Za-z]+: "
