package members

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Speed is the performance of a Volume. Reads and writes share both budgets. The zero value has no limits.
type Speed struct {
	Operations float64       // per second
	Bytes      float64       // per second
	Latency    time.Duration // of each operation, after its wait for the budgets
}

// IO counts the operations of a Volume. An operation has at most 256 KiB.
type IO struct {
	Reads, ReadBytes     float64
	Writes, WrittenBytes float64
}

// Plus returns the counts with factor times the other counts added.
func (c IO) Plus(factor float64, other IO) IO {
	return IO{
		Reads:        c.Reads + factor*other.Reads,
		ReadBytes:    c.ReadBytes + factor*other.ReadBytes,
		Writes:       c.Writes + factor*other.Writes,
		WrittenBytes: c.WrittenBytes + factor*other.WrittenBytes,
	}
}

// Volume is a simulated network volume: a file system with a journal, on a loop device, on one file that a FUSE server
// delays. It is a model with one queue and a fixed latency. A flush is free, as on a volume without a write cache.
// NewFaultyVolume adds a write cache, power cuts and other faults.
//
// The server is a child process, so that the caller's garbage collections do not delay the disk. It has a mount
// namespace of its own. Otherwise a killed server could be the last user of the file system, and the unmount in its
// exit would wait for the server forever.
type Volume struct {
	fileSystem string
	server     *exec.Cmd
	device     *os.File // the kernel detaches it when this file is closed and the file system is unmounted
	dir        string   // where it is mounted; empty if it is not

	mu       sync.Mutex // for one exchange with the server
	requests *json.Encoder
	replies  *json.Decoder
}

// NewVolume creates a volume without limits, with the file system "ext4" or "xfs". scratch is an existing directory.
//
// The program must run in InNamespace, and call ServeVolume and MountProc first. It must create all volumes before it
// mounts one, because each server keeps a copy of the earlier mounts. The caller must call Close.
func NewVolume(scratch, fileSystem string, bytes int64) (*Volume, error) {
	return newVolume(scratch, fileSystem, bytes, volumeRequest{})
}

// newVolume sends the server a first request before the device is used.
func newVolume(scratch, fileSystem string, bytes int64, first volumeRequest) (*Volume, error) {
	v := &Volume{fileSystem: fileSystem}
	if err := v.startServer(scratch, bytes); err != nil {
		return nil, fmt.Errorf("start the server of a volume: %w", err)
	}

	_, err := v.exchange(first) // the first reply follows the server's mount
	if err == nil {
		v.device, err = attachLoop(fmt.Sprintf("/proc/%d/root%s/%s", v.server.Process.Pid, scratch, volumeFile))
	}
	if err == nil {
		err = v.format()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create a volume: %w", err), v.Close())
	}
	return v, nil
}

func (v *Volume) startServer(scratch string, bytes int64) error {
	v.server = exec.Command("/proc/self/exe", serveVolumeArg, scratch, fmt.Sprint(bytes))
	v.server.Stderr = os.Stderr
	v.server.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}

	requests, err := v.server.StdinPipe()
	if err != nil {
		return err
	}
	replies, err := v.server.StdoutPipe()
	if err != nil {
		return err
	}

	v.requests = json.NewEncoder(requests)
	v.replies = json.NewDecoder(replies)
	return v.server.Start()
}

// attachLoop opens a new loop device for a file. The device uses direct IO: otherwise it would serve one operation at a
// time.
func attachLoop(path string) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_RDWR|unix.O_DIRECT, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	config := &unix.LoopConfig{
		Fd:   uint32(file.Fd()),
		Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO},
	}

	const attempts = 10 // another process may take the free device first
	for attempt := 1; ; attempt++ {
		name, err := output("losetup", "--find")
		if err != nil {
			return nil, err
		}
		device, err := os.OpenFile(name, os.O_RDWR, 0)
		if err != nil {
			return nil, err
		}

		err = unix.IoctlLoopConfigure(int(device.Fd()), config)
		if err == nil {
			return device, nil
		}

		err = errors.Join(err, device.Close())
		if !errors.Is(err, unix.EBUSY) || attempt == attempts {
			return nil, fmt.Errorf("attach %s: %w", name, err)
		}
	}
}

// format gives the device the settings of a cloud's NVMe device, and creates the file system.
func (v *Volume) format() error {
	queue := filepath.Join("/sys/block", filepath.Base(v.device.Name()), "queue")
	for _, setting := range [][2]string{{"scheduler", "none"}, {"rotational", "0"}, {"read_ahead_kb", "128"}} {
		if err := os.WriteFile(filepath.Join(queue, setting[0]), []byte(setting[1]), 0o600); err != nil {
			return err
		}
	}

	command := []string{"mkfs.xfs", "-q", "-K"}
	if v.fileSystem == "ext4" {
		// A new volume reads as zeros, so its journal and its inode tables need no initialization.
		command = mkfsExt4("-E", "nodiscard,lazy_itable_init=1,lazy_journal_init=1")
	}
	_, err := output(append(command, v.device.Name())...)
	return err
}

// Mount mounts the volume at dir, which it creates if necessary.
func (v *Volume) Mount(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}

	options := ""
	if v.fileSystem == "ext4" {
		options = "noinit_itable" // the kernel would spend the budget on zeroing inode tables
	}
	if err := unix.Mount(v.device.Name(), dir, v.fileSystem, 0, options); err != nil {
		return fmt.Errorf("mount %s at %s: %w", v.fileSystem, dir, err)
	}

	v.dir = dir
	return os.Chmod(dir, 0o700)
}

// Unmount unmounts the volume if it is mounted, and so empties its page cache. It fails if a file is open.
func (v *Volume) Unmount() error {
	if v.dir == "" {
		return nil
	}
	if err := unix.Unmount(v.dir, 0); err != nil {
		return fmt.Errorf("unmount %s: %w", v.dir, err)
	}

	v.dir = ""
	return unix.IoctlSetInt(int(v.device.Fd()), unix.BLKFLSBUF, 0) // the open device keeps the metadata cached
}

// Sync writes the dirty pages of the mounted file system to the volume.
func (v *Volume) Sync() error {
	dir, err := os.Open(v.dir)
	if err != nil {
		return err
	}
	return errors.Join(unix.Syncfs(int(dir.Fd())), dir.Close())
}

// SetSpeed sets the speed of all later operations.
func (v *Volume) SetSpeed(s Speed) error {
	_, err := v.exchange(volumeRequest{Speed: &s})
	return err
}

// IO returns the operations since the volume was created.
func (v *Volume) IO() (IO, error) {
	reply, err := v.exchange(volumeRequest{})
	return reply.Counts, err
}

// volumeRequest is a message to the server. The zero value changes nothing.
type volumeRequest struct {
	Speed        *Speed
	EnableFaults *uint64 // the seed
	Fault        *faultRequest
}

// volumeReply is the state of the server after a request.
type volumeReply struct {
	Counts IO
	Faults FaultState
}

func (v *Volume) exchange(request volumeRequest) (reply volumeReply, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()

	if err := errors.Join(v.requests.Encode(request), v.replies.Decode(&reply)); err != nil {
		return reply, fmt.Errorf("the server of a volume has exited: %w", err)
	}
	return reply, nil
}

// Close removes the volume and its data. No process may still use it.
func (v *Volume) Close() error {
	err := errors.Join(v.SetSpeed(Speed{}), v.Unmount())
	if v.device != nil {
		err = errors.Join(err, v.device.Close())
	}

	err = errors.Join(err, v.server.Process.Kill())
	_ = v.server.Wait() // reports the kill
	return err
}
