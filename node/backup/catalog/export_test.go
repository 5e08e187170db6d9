package catalog

// The tests are in package catalog_test, because their fixture imports this package.

const WatchInterval = watchInterval

var (
	PartialCatalog = Repository.catalog
	Choose         = Repository.choose
	PlaceIf        = (*Catalog).place
	LinkLineages   = linkLineages
)

func (route *Route) Catalog() *Catalog { return route.catalog }
