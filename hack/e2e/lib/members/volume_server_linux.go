package members

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	fusefs "github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

const (
	serveVolumeArg = "serve-volume" // first argument of the server's process
	volumeFile     = "disk"         // the only file that it serves

	operationBytes = 256 << 10 // the kernel splits larger requests
	queueDepth     = 64        // operations in flight
	// budgetBurst is how much of an unused budget is kept.
	budgetBurst = 20 * time.Millisecond
	// maxVolumeInMemory is the size above which the data is in a file. The local disk may then add to the latency.
	maxVolumeInMemory = 4 << 30
)

// ServeVolume does not return if NewVolume has started this process as a server. Otherwise it does nothing.
func ServeVolume() {
	if len(os.Args) != 4 || os.Args[1] != serveVolumeArg {
		return
	}

	// Each operation sleeps in a system call. With few processors, the next would wait until the runtime notices that.
	// With many more, the search for work costs CPU time.
	runtime.GOMAXPROCS(8)
	debug.SetGCPercent(800)

	bytes, err := strconv.ParseInt(os.Args[3], 10, 64)
	if err == nil {
		err = serveVolume(os.Args[2], bytes)
	}
	if !errors.Is(err, io.EOF) { // EOF means that the parent has exited
		fmt.Fprintln(os.Stderr, "serve a volume:", err)
	}
	os.Exit(1)
}

// serveVolume mounts volumeFile in dir, and answers Volume.exchange until that fails.
func serveVolume(dir string, bytes int64) (err error) {
	f := &slowFile{bytes: bytes}
	if bytes <= maxVolumeInMemory {
		f.data, err = unix.MemfdCreate("volume", 0)
	} else {
		f.data, err = unix.Open(dir, unix.O_TMPFILE|unix.O_RDWR, 0o600)
	}
	if err != nil {
		return err
	}
	if err := errors.Join(unix.Ftruncate(f.data, bytes), unix.Fadvise(f.data, 0, 0, unix.FADV_RANDOM)); err != nil {
		return err
	}
	if err := f.mount(dir); err != nil {
		return fmt.Errorf("mount a file system in user space at %s (is there a /dev/fuse?): %w", dir, err)
	}

	requests, replies := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var request volumeRequest
		if err := requests.Decode(&request); err != nil {
			return err
		}
		reply, err := f.handle(request)
		if err != nil {
			return err
		}
		if err := replies.Encode(reply); err != nil {
			return err
		}
	}
}

// volumeQueue counts operations, and decides when each ends.
type volumeQueue struct {
	mu     sync.Mutex
	speed  Speed
	counts IO
	// The times up to which the budgets are spent.
	operationsSpent, bytesSpent time.Time
}

func (q *volumeQueue) exchange(speed *Speed) IO {
	q.mu.Lock()
	defer q.mu.Unlock()

	if speed != nil {
		q.speed = *speed
	}
	return q.counts
}

// admit counts one operation and returns the time of its end.
func (q *volumeQueue) admit(operation IO, now time.Time) time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.counts = q.counts.Plus(1, operation)
	forOperations := spend(&q.operationsSpent, 1, q.speed.Operations, now)
	forBytes := spend(&q.bytesSpent, operation.ReadBytes+operation.WrittenBytes, q.speed.Bytes, now)
	return now.Add(max(forOperations, forBytes) + q.speed.Latency)
}

// spend takes an amount from a budget, and returns the time until the budget covers it.
func spend(spentUntil *time.Time, amount, perSecond float64, now time.Time) time.Duration {
	if perSecond == 0 {
		return 0
	}
	if oldest := now.Add(-budgetBurst); spentUntil.Before(oldest) {
		*spentUntil = oldest
	}

	*spentUntil = spentUntil.Add(time.Duration(amount * float64(time.Second) / perSecond))
	return max(0, spentUntil.Sub(now))
}

// slowFile is the file below the loop device of a Volume.
type slowFile struct {
	fusefs.Inode
	data  int // file descriptor
	bytes int64
	queue volumeQueue
	// faulty is nil unless faults are enabled. All access to the data then goes through it.
	faulty atomic.Pointer[faultyDisk]
}

func (f *slowFile) handle(request volumeRequest) (reply volumeReply, err error) {
	if seed := request.EnableFaults; seed != nil {
		data, err := unix.Mmap(f.data, 0, int(f.bytes), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		if err != nil {
			return reply, err
		}
		f.faulty.Store(newFaultyDisk(data, *seed))
	}

	if disk := f.faulty.Load(); disk != nil {
		reply.Faults = disk.inject(request.Fault)
	} else if request.Fault != nil {
		return reply, errors.New("this volume has no faults: create it with NewFaultyVolume")
	}

	reply.Counts = f.queue.exchange(request.Speed)
	return reply, nil
}

func (f *slowFile) mount(dir string) error {
	root := &fusefs.Inode{}
	_, err := fusefs.Mount(dir, root, &fusefs.Options{
		AttrTimeout: new(time.Hour),
		MountOptions: fuse.MountOptions{
			DirectMountStrict: true,
			MaxBackground:     queueDepth,
			MaxWrite:          operationBytes,
			DisableXAttrs:     true,
			DisableSplice:     true,
			ExtraCapabilities: fuse.CAP_ASYNC_DIO, // for parallel operations
		},
		OnAdd: func(ctx context.Context) {
			root.AddChild(volumeFile, root.NewPersistentInode(ctx, f, fusefs.StableAttr{}), false)
		},
	})
	return err
}

// Getattr implements fs.NodeGetattrer.
func (f *slowFile) Getattr(_ context.Context, _ fusefs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode = 0o600
	out.Size = uint64(f.bytes)
	return 0
}

// Open implements fs.NodeOpener.
func (f *slowFile) Open(context.Context, uint32) (fusefs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO | fuse.FOPEN_PARALLEL_DIRECT_WRITES, 0
}

// Read implements fs.NodeReader.
func (f *slowFile) Read(_ context.Context, _ fusefs.FileHandle, b []byte, at int64) (fuse.ReadResult, syscall.Errno) {
	end := f.queue.admit(IO{Reads: 1, ReadBytes: float64(len(b))}, time.Now())
	n, err := f.readData(b, at)
	sleepUntil(end)
	return fuse.ReadResultData(b[:max(n, 0)]), fusefs.ToErrno(err)
}

// Write implements fs.NodeWriter.
func (f *slowFile) Write(_ context.Context, _ fusefs.FileHandle, b []byte, at int64) (uint32, syscall.Errno) {
	end := f.queue.admit(IO{Writes: 1, WrittenBytes: float64(len(b))}, time.Now())
	n, err := f.writeData(b, at)
	sleepUntil(end)
	return uint32(max(n, 0)), fusefs.ToErrno(err)
}

// Fsync implements fs.NodeFsyncer. After ENOSYS, the kernel lets every flush succeed without a request.
func (f *slowFile) Fsync(context.Context, fusefs.FileHandle, uint32) syscall.Errno {
	if disk := f.faulty.Load(); disk != nil {
		disk.flush()
		return 0
	}
	return syscall.ENOSYS
}

func (f *slowFile) readData(b []byte, at int64) (int, error) {
	if disk := f.faulty.Load(); disk != nil {
		return disk.read(b, at)
	}
	return unix.Pread(f.data, b, at)
}

func (f *slowFile) writeData(b []byte, at int64) (int, error) {
	if disk := f.faulty.Load(); disk != nil {
		return disk.write(b, at)
	}
	return unix.Pwrite(f.data, b, at)
}

// sleepUntil blocks its thread. A timer of the runtime would round the wait up to whole milliseconds.
func sleepUntil(end time.Time) {
	for wait := time.Until(end); wait > 0; wait = time.Until(end) {
		_ = unix.Nanosleep(new(unix.NsecToTimespec(int64(wait))), nil) // a signal may interrupt it
	}
}
