// Package recipes reads docs/guides/recipes.md, so that tests use exactly the manifests that users are told to apply.
package recipes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/crypto/bcrypt"
	"sigs.k8s.io/yaml"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// manifest matches a code block with a RaftCluster.
var manifest = regexp.MustCompile("(?s)```yaml\n(apiVersion: raftsman.dev/.*?)```")

// Manifests returns the RaftCluster of each recipe by its heading. root is the root of the repository. It fails if the
// page cannot be read, has no recipe, or has a section without exactly one RaftCluster.
func Manifests(root string) (map[string][]byte, error) {
	page, err := os.ReadFile(filepath.Join(root, "docs", "guides", "recipes.md"))
	if err != nil {
		return nil, err
	}

	all := map[string][]byte{}
	for _, section := range strings.Split(string(page), "\n## ")[1:] {
		heading, _, _ := strings.Cut(section, "\n")
		found := manifest.FindAllStringSubmatch(section, -1)
		if len(found) != 1 {
			return nil, fmt.Errorf("the recipe %q has %d RaftClusters, want one", heading, len(found))
		}
		all[heading] = []byte(found[0][1])
	}

	if len(all) == 0 {
		return nil, errors.New("docs/guides/recipes.md has no recipe")
	}
	return all, nil
}

// Cluster returns the RaftCluster of one recipe, without the defaults of the API server. It fails like Manifests, and
// if the recipe does not exist or has unknown fields.
func Cluster(root, heading string) (*api.RaftCluster, error) {
	all, err := Manifests(root)
	if err != nil {
		return nil, err
	}
	if all[heading] == nil {
		return nil, fmt.Errorf("docs/guides/recipes.md has no recipe %q", heading)
	}

	c := &api.RaftCluster{}
	return c, yaml.UnmarshalStrict(all[heading], c)
}

// Grant does for running members what the operator does for the spec.access of a RaftCluster, as if all its Secrets
// held one password. url is the URL of a member's admin port. It returns the errors of bcrypt and of the member.
func Grant(ctx context.Context, member admin.Client, url string, c *api.RaftCluster, password string) error {
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		return err
	}
	hashes := map[string]string{}
	for user := range c.Passwords() {
		hashes[user] = string(hash)
	}

	status, err := member.Status(ctx, url, admin.StatusOptions{})
	if err != nil {
		return err
	}

	access := admin.Access{Enabled: true, Users: model.WithPasswords(model.Users(c.AccessEntries()), hashes)}
	return member.SetAccess(ctx, url, admin.AccessRequest{ClusterID: status.ClusterID, Access: access})
}
