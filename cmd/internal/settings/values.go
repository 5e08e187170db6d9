package settings

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"raftsman.dev/cmd/internal/input"
	"raftsman.dev/node/config"
)

// This file has the flag values that follow etcd's syntax. As in etcd, repeating a flag replaces its earlier value, and
// an empty list or URL selects the default.

// listenURLs returns the value of a flag that takes comma-separated URLs.
func listenURLs(target *[]config.URL) pflag.Value {
	parse := func(text string) ([]config.URL, error) {
		if text == "" {
			return nil, nil
		}
		return config.ParseListenURLs(text)
	}
	return input.Typed(target, "URLs", parse, func(urls []config.URL) string {
		var all []string
		for _, u := range urls {
			all = append(all, u.String())
		}
		return strings.Join(all, ",")
	})
}

// peerURL returns the value of a member's --initial-advertise-peer-urls.
func peerURL(target *config.URL) pflag.Value {
	return input.Typed(target, "URL", parsePeerURL, formatPeerURL)
}

// PeerAddress returns the value of --initial-advertise-peer-urls for a command that needs only host:port.
func PeerAddress(target *string) pflag.Value {
	parse := func(text string) (string, error) {
		u, err := parsePeerURL(text)
		return u.Address, err
	}
	format := func(address string) string { return formatPeerURL(config.URL{Address: address}) }
	return input.Typed(target, "URL", parse, format)
}

func parsePeerURL(text string) (config.URL, error) {
	if text == "" {
		return config.URL{}, nil
	}

	urls, err := config.ParseURLs(text)
	if err != nil {
		return config.URL{}, err
	}
	if len(urls) > 1 {
		return config.URL{}, errors.New("a member has one peer address: " +
			"specify only the URL that all other members reach")
	}
	return urls[0], nil
}

func formatPeerURL(u config.URL) string {
	if u.Address == "" {
		return ""
	}
	return u.String()
}

// allowList returns the value of a flag that takes a comma-separated allow list. It rejects a list of empty names,
// which would allow everything, and which unset variables in a template could produce. checkEmptyFlags handles an empty
// text.
func allowList(target *[]string) pflag.Value {
	parse := func(text string) ([]string, error) {
		names := config.SplitList(text)
		if len(names) == 0 && text != "" {
			return nil, errors.New("list the allowed names, or remove the flag")
		}
		return names, nil
	}
	return input.Typed(target, "names", parse, func(names []string) string { return strings.Join(names, ",") })
}

// milliseconds returns the value of a flag that takes a duration, in which a number without a unit is in milliseconds.
func milliseconds(target *time.Duration) pflag.Value {
	parse := func(text string) (time.Duration, error) {
		if _, err := strconv.ParseUint(text, 10, 64); err == nil {
			text += "ms"
		}

		d, err := input.ParseDuration(text)
		if err != nil || d <= 0 {
			return 0, errors.New("specify a positive number of milliseconds, such as 1000, or a duration, such as 1s")
		}
		return d, nil
	}
	return input.Typed(target, "ms", parse, func(d time.Duration) string { return fmt.Sprint(d.Milliseconds()) })
}
