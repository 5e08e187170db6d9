// The site uses the default theme. This file only loads the search functions into the browser.
import "../search.js";

export { default } from "vitepress/theme";
