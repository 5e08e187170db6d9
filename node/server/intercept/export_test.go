package intercept

// MethodsWithRule returns the methods in the rule table. A method maps to true if any caller may call it.
func MethodsWithRule() map[string]bool {
	methods := map[string]bool{}
	for method, r := range rules {
		methods[method] = r.callers != noCaller
	}
	return methods
}
