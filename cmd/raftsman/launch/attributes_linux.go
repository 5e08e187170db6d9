package launch

import "syscall"

// attributes makes a child process end when the thread that started it ends, so that no process is left behind even if
// this one is killed. It also keeps a terminal's interrupt from reaching the child: stop signals it.
func attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM, Setpgid: true}
}
