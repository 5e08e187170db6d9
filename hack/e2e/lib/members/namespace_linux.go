package members

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"syscall"
)

// InNamespace runs this program again with the same arguments, as the first process of a new process namespace and in a
// new mount namespace, and returns its exit code. Both need root. No process and no mount of the child outlives it.
//
// The child gets a new temporary directory, whose name begins with prefix, in TMPDIR and in the given environment
// variable. InNamespace removes it afterwards, and the control groups whose names begin with the directory's name.
func InNamespace(prefix, variable string) (code int, err error) {
	return inNamespaces(prefix, variable, syscall.CLONE_NEWPID)
}

// InNetworkNamespace is InNamespace with a new network namespace too, which no packet can leave. NewNetwork needs it.
func InNetworkNamespace(prefix, variable string) (code int, err error) {
	return inNamespaces(prefix, variable, syscall.CLONE_NEWPID|syscall.CLONE_NEWNET)
}

// MountProc lets /proc show the processes of the namespace under their IDs in it. Only the child process of InNamespace
// may call it.
func MountProc() error {
	if os.Getpid() != 1 {
		return errors.New("this process has no namespaces of its own: use InNamespace")
	}
	return os.NewSyscallError("mount /proc", syscall.Mount("proc", "/proc", "proc", 0, ""))
}

func inNamespaces(prefix, variable string, cloneFlags uintptr) (code int, err error) {
	if os.Geteuid() != 0 {
		return 1, errors.New("mounts and namespaces need root: run this as root on Linux")
	}

	dir, err := os.MkdirTemp("", prefix)
	if err != nil {
		return 1, err
	}
	defer func() { err = errors.Join(err, RemoveCgroups(filepath.Base(dir)), os.RemoveAll(dir)) }()

	self, err := os.Executable()
	if err != nil {
		return 1, err
	}

	// The kernel kills the child process when the thread that started it ends, even if this process is killed. On
	// SIGINT and SIGTERM, this process kills the child itself and then removes the directory.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	stop := make(chan os.Signal, 1)
	signal.Notify(stop, os.Interrupt, syscall.SIGTERM)
	inner := exec.Command(self, os.Args[1:]...)
	inner.Stdout, inner.Stderr = os.Stdout, os.Stderr
	inner.Env = append(os.Environ(), variable+"="+dir, "TMPDIR="+dir)

	inner.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:   cloneFlags,
		Unshareflags: syscall.CLONE_NEWNS,
		Pdeathsig:    syscall.SIGKILL,
		Setpgid:      true,
	}

	if err := inner.Start(); err != nil {
		return 1, err
	}

	done := make(chan error, 1)
	go func() { done <- inner.Wait() }()
	select {
	case err = <-done:
	case s := <-stop:
		err = errors.Join(fmt.Errorf("%v", s), inner.Process.Kill(), <-done)
	}

	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return exit.ExitCode(), nil
	}
	return 0, err
}
