package page

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
)

// OpenBrowser opens url in the program specified by the BROWSER environment variable, or else in the desktop's default
// browser. It does not wait for the browser to exit. It fails if there is no desktop or the program cannot be started,
// so the caller should also print the URL.
func OpenBrowser(url string) error {
	command, err := browserCommand(runtime.GOOS, os.Getenv)
	if err != nil {
		return err
	}

	browser := exec.Command(command[0], append(command[1:], url)...)
	if err := browser.Start(); err != nil {
		return fmt.Errorf("cannot start a browser: %w", err)
	}

	go func() { _ = browser.Wait() }() // the browser reports its own problems
	return nil
}

// browserCommand returns the command that opens a URL on the given operating system. The caller appends the URL.
func browserCommand(system string, getenv func(string) string) ([]string, error) {
	switch {
	case getenv("BROWSER") != "":
		return []string{getenv("BROWSER")}, nil
	case system == "darwin":
		return []string{"open"}, nil
	case system == "windows":
		return []string{"rundll32", "url.dll,FileProtocolHandler"}, nil
	case getenv("DISPLAY") == "" && getenv("WAYLAND_DISPLAY") == "":
		// Without a desktop, xdg-open would start a text browser in this terminal.
		return nil, errors.New("cannot start a browser without a desktop")
	}
	return []string{"xdg-open"}, nil
}
