package prune

const OrphanAge = orphanAge
