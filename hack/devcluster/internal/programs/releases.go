package programs

import (
	"fmt"
	"os/exec"
	"runtime"
	"slices"
	"strings"
)

// VersionVariable is the environment variable that chooses the version of Kubernetes.
const VersionVariable = "KUBERNETES"

// Release is a version of Kubernetes that a development cluster can run.
type Release struct {
	Minor, Patch int
	Prebuilt     bool // conda-forge has its programs
}

// releases lists one release of each supported minor version, the oldest first. The last one is the release that the
// module programs/kube requires.
func releases() []Release {
	return []Release{
		{Minor: 30, Patch: 3, Prebuilt: true},
		{Minor: 31, Patch: 4, Prebuilt: true},
		{Minor: 32, Patch: 3, Prebuilt: true},
		{Minor: 33, Patch: 4, Prebuilt: true},
		{Minor: 34, Patch: 3, Prebuilt: true},
		{Minor: 37, Patch: 2},
	}
}

// String returns the full version, such as 1.34.3.
func (r Release) String() string { return fmt.Sprintf("1.%d.%d", r.Minor, r.Patch) }

// short returns the version without the patch number.
func (r Release) short() string { return fmt.Sprintf("1.%d", r.Minor) }

// Choices describes the values of VersionVariable.
func Choices() string {
	var prebuilt, compiled []string
	for _, r := range releases() {
		if r.Prebuilt {
			prebuilt = append(prebuilt, r.short())
		} else {
			compiled = append(compiled, r.short())
		}
	}

	return fmt.Sprintf("%s (prebuilt; needs micromamba on Linux) or %s (built from source in about %s)",
		strings.Join(prebuilt, ", "), strings.Join(compiled, ", "), kubernetesBuildTime)
}

// Installers are the package managers that can provide prebuilt programs on a machine.
type Installers struct {
	Micromamba bool
	Apt        bool
}

// findInstallers returns the package managers on PATH. The pinned packages are known to work only on Linux.
func findInstallers() Installers {
	usable := func(command string) bool {
		_, err := exec.LookPath(command)
		return err == nil && runtime.GOOS == "linux"
	}

	return Installers{Micromamba: usable("micromamba"), Apt: usable("apt-get")}
}

// Release returns the release of a version such as 1.34 or v1.34.3. An empty version selects the newest prebuilt
// release if micromamba is installed, and otherwise the one that is built from source. For an unknown version it
// returns an error that lists the choices.
func (i Installers) Release(version string) (Release, error) {
	number := strings.TrimPrefix(version, "v")
	for _, r := range slices.Backward(releases()) {
		isDefault := version == "" && r.Prebuilt == i.Micromamba
		if isDefault || number == r.short() || number == r.String() {
			return r, nil
		}
	}

	return Release{}, fmt.Errorf("%s=%s is not available: choose %s", VersionVariable, version, Choices())
}
