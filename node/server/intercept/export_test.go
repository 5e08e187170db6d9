package intercept

// MethodsWithRule returns the methods that some caller may call.
func MethodsWithRule() map[string]bool {
	methods := map[string]bool{}
	for method, r := range rules {
		methods[method] = r.callers != noCaller
	}
	return methods
}
