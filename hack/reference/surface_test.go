package main

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestFlagDefaultKeepsValuesButNotWords(t *testing.T) {
	for description, want := range map[string]string{
		"listen on 2 ports":                                   "",
		`name of 1 member (default "default")`:                `default "default"`,
		"format (default text)":                               "default text",
		"cost, 4 to 31 (default 10, as in etcd)":              "default 10",
		"directory (default: a temporary one)":                "default",
		"directory (default: a temporary directory)":          "default",
		"URLs (default: none; 127.0.0.1:2381 with --managed)": "default none 127.0.0.1:2381 --managed",
	} {
		if got := flagDefault(description); got != want {
			t.Errorf("flagDefault(%q) = %q, want %q", description, got, want)
		}
	}
}

func TestSurfaceHasTheDetailsOfFields(t *testing.T) {
	kinds, err := readKinds("../../config/crd/bases")
	if err != nil {
		t.Fatal(err)
	}
	kinds["RaftCluster"].Properties["spec"].Properties["shards"] = schema{Items: &schema{
		Type:     "object",
		Required: []string{"mode"},
		Properties: map[string]schema{
			"mode": {Type: "string", Enum: []string{"Fast", "Safe"}, Default: json.RawMessage(`"Safe"`)},
		},
	}}

	got := product{kinds: kinds}.surface()
	for _, want := range []string{
		"field | RaftCluster | spec.shards | list of object\n",
		"field | RaftCluster | spec.shards[].mode | enum; default \"Safe\"; required\n",
		"enum value | RaftCluster | spec.shards[].mode=Fast |\n",
		"field | RaftCluster | status.operation.type | ", // the pages omit it
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the list lacks %q", want)
		}
	}
}
