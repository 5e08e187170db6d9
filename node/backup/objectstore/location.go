package objectstore

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
)

const (
	s3Scheme    = "s3://"
	azureScheme = "azblob://"

	supportedForms = "use s3://BUCKET/PREFIX, azblob://CONTAINER/PREFIX or the path of a directory"
)

// Open returns the store at the given location, without sending any request. It returns an error if the location or one
// of its parameters is invalid, or if the ca file cannot be read or contains no certificate.
func Open(location string) (Store, error) {
	if err := CheckLocation(location); err != nil {
		return nil, err
	}

	switch {
	case strings.HasPrefix(location, s3Scheme):
		return openS3(location)
	case strings.HasPrefix(location, azureScheme):
		return openAzure(location)
	}
	return directory(location), nil
}

// CheckLocation returns an error unless the location has a supported scheme, or is clearly meant as a directory. Almost
// any text is a valid relative path, so a typo would otherwise store backups in the working directory, while the user
// believes that they were uploaded.
//
// It reads no file, and does not check the rest of a URL. Its errors do not quote the location, which may contain
// credentials.
func CheckLocation(location string) error {
	if strings.HasPrefix(location, s3Scheme) || strings.HasPrefix(location, azureScheme) {
		return nil
	}

	if !filepath.IsAbs(location) {
		withoutTimes := timeOfDay.ReplaceAllString(location, "$1")
		for _, m := range mistakes {
			if m.pattern.MatchString(withoutTimes) {
				return fmt.Errorf("the location %s; if it really is a local directory, specify its absolute path",
					m.advice)
			}
		}
	}

	if location == "" || strings.Contains(location, "://") || notADirectory.MatchString(location) {
		return errors.New("the location is not supported: " + supportedForms)
	}
	return nil
}

// mistakes lists the relative paths that are rejected, each with its cause and its fix. The first match is reported.
var mistakes = []struct {
	pattern *regexp.Regexp
	advice  string
}{
	{
		regexp.MustCompile(`^[\s\p{Z}\p{Cf}]|[\s\p{Z}\p{Cf}]$`),
		"begins or ends with a space or an invisible character: remove that character",
	},
	{
		regexp.MustCompile("^[\"'`\\p{Pi}\\p{Pf}„]|[\"'`\\p{Pi}\\p{Pf}]$"),
		"begins or ends with a quote, which no shell has removed: remove the quotes",
	},
	{
		regexp.MustCompile(`\$[A-Za-z_{(]|%[A-Za-z_]\w*%|\{\{`),
		"contains a variable that has not been expanded: write its value, or check the variable and its quotes",
	},
	{
		regexp.MustCompile(`^~`),
		"begins with a ~ that has not been expanded: write the path of the home directory instead",
	},
	{
		regexp.MustCompile(`(?i)^(s3|azblob)(:|//)`),
		"is a misspelled URL: begin it with s3:// or azblob://, in lowercase and with two slashes",
	},
	{
		// This matches another scheme, a host and a path as for scp, a host and a port, and a Windows drive or share.
		regexp.MustCompile(`^[^/]*:|^\\\\|(?i)^(gs|https?)//`),
		"looks remote, but is not supported: " + supportedForms,
	},
}

// timeOfDay matches the colons in a name such as backup-2027-01-05T09:00:00, which do not follow a scheme or a host.
var timeOfDay = regexp.MustCompile(`(?:[01]\d|2[0-3])(?::[0-5]\d){1,2}(\D|$)`)

// notADirectory matches an object store URL without its scheme, and an Azure connection string.
var notADirectory = regexp.MustCompile(
	`^[^/]*\.(blob\.core\.windows\.net|amazonaws\.com|googleapis\.com)(/|$)|AccountKey=`)
