package launch

import "syscall"

// attributes makes the child receive SIGTERM when the thread that started it exits, so that no child is left behind
// even if this process is killed. It also puts the child in its own process group, so that Ctrl-C in the terminal does
// not reach the child directly. Stop signals the child instead.
func attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM, Setpgid: true}
}
