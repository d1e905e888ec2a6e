export { feed, popularTags, publish, unpublish } from "./articles";
export { isFavourite, setFavourite } from "./favourites";
export { me } from "./users";
