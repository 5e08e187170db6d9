package kubeobjects

import (
	"encoding/json"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// managedFields returns the entry that says that a manager owns all fields of parts, such as "spec" or "status".
func managedFields(manager string, when metav1.Time, parts map[string]any) metav1.ManagedFieldsEntry {
	var generic any
	if err := json.Unmarshal(mustMarshal(parts), &generic); err != nil {
		panic(fmt.Sprintf("decode the fields of %s: %v", manager, err))
	}

	return metav1.ManagedFieldsEntry{
		Manager:    manager,
		Operation:  metav1.ManagedFieldsOperationUpdate,
		APIVersion: "v1",
		Time:       &when,
		FieldsType: "FieldsV1",
		FieldsV1:   metav1.NewFieldsV1(string(mustMarshal(fieldSet(generic)))),
	}
}

// fieldSet returns the names of all fields in a decoded JSON value, in the format FieldsV1.
func fieldSet(value any) map[string]any {
	set := map[string]any{}
	switch value := value.(type) {
	case map[string]any:
		for name, field := range value {
			set["f:"+name] = fieldSet(field)
		}
	case []any:
		for _, item := range value {
			if key := listKey(item); key != "" {
				fields := fieldSet(item)
				fields["."] = struct{}{}
				set[key] = fields
			}
		}
	}
	return set
}

// listKey returns the name of an item of a list in FieldsV1, or "" if the list is owned as a whole.
func listKey(item any) string {
	fields, _ := item.(map[string]any)
	if _, isContainerStatus := fields["containerID"]; isContainerStatus {
		return ""
	}

	for _, name := range []string{"uid", "mountPath", "containerPort", "name", "type", "ip"} {
		if value, ok := fields[name]; ok {
			return "k:" + string(mustMarshal(map[string]any{name: value}))
		}
	}
	return ""
}

func mustMarshal(value any) []byte {
	text, err := json.Marshal(value)
	if err != nil {
		panic(fmt.Sprintf("encode %T: %v", value, err))
	}
	return text
}
